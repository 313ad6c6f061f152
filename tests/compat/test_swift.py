"""The release's documented Swift programs compile and run with the new package."""

import tempfile
from pathlib import Path

import pytest
from builds import DIST, ROOT
from processes import BUILD_TIMEOUT, run, run_unchecked
from released_programs import check_quick_start, check_worker, named_blocks

pytestmark = pytest.mark.release

SWIFT = ROOT / "scripts/swift.sh"
NO_TOOLCHAIN = 77
# One package for all programs, so that the library is compiled once.
MANIFEST = """// swift-tools-version: 6.0
import PackageDescription

let package = Package(
    name: "compat",
    dependencies: [.package(path: "../../swift/distkv")],
    targets: ["first", "worker"].map {
        .executableTarget(name: $0, dependencies: [.product(name: "Distkv", package: "distkv")])
    }
)
"""


def build(source: Path) -> Path:
    """Builds incrementally beside the new package, because the Swift chroot sees only this clone and /tmp."""
    probe = run_unchecked(SWIFT, timeout=BUILD_TIMEOUT)
    if probe.returncode == NO_TOOLCHAIN:
        pytest.skip(probe.stdout.splitlines()[-1].removeprefix("skipped: "))
    assert probe.returncode == 0, probe.stdout + probe.stderr
    assert (DIST / "swift/distkv").exists(), "run `make swift` first"

    files = {f"Sources/first/{name}": code for name, code in named_blocks(source / "docs/swift.md", "swift").items()}
    del files["Sources/first/Package.swift"]
    files["Package.swift"] = MANIFEST
    files["Sources/worker/worker.swift"] = (source / "examples/polyglot/swift/worker.swift").read_text()
    package = DIST / "compat/swift"
    for name, code in files.items():
        path = package / name
        if not path.exists() or path.read_text() != code:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(code)
    run(SWIFT, "swift", "build", "--package-path", package, timeout=BUILD_TIMEOUT)
    return package / ".build/debug"


def test_programs_run(source: Path) -> None:
    programs = build(source)
    # The chroot has its own environment, and does not see every TMPDIR.
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        check_quick_start(Path(name), SWIFT, "env", "STORE_URL=./data", programs / "first")
        check_worker("Swift", Path(name), SWIFT, programs / "worker")
