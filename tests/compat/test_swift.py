"""A release's Swift programs compile and run with the new package."""

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from builds import DIST, ROOT, Release, locked
from processes import BUILD_TIMEOUT, run, run_unchecked
from released_programs import check_conformance, check_worker, documented_files

SWIFT = ROOT / "scripts/swift.sh"
NO_TOOLCHAIN = 77
# One package for all programs, so that the library is compiled once.
MANIFEST = """// swift-tools-version: 6.0
import PackageDescription

let package = Package(
    name: "compat",
    dependencies: [.package(path: "../../swift/distkv")],
    targets: ["first", "worker", "runner"].map {
        .executableTarget(name: $0, dependencies: [.product(name: "Distkv", package: "distkv")])
    }
)
"""


@pytest.fixture(scope="module")
def programs(release: Release) -> Path:
    """Builds incrementally under dist/, because the Swift chroot sees only this clone and /tmp."""
    probe = run_unchecked(SWIFT, timeout=BUILD_TIMEOUT)
    if probe.returncode == NO_TOOLCHAIN:
        pytest.skip(probe.stdout.splitlines()[-1].removeprefix("skipped: "))
    assert probe.returncode == 0, probe.stdout + probe.stderr
    assert (DIST / "swift/distkv").exists(), "run `make swift` first"

    files = {f"Sources/first/{name}": code for name, code in documented_files(release, "swift").items()}
    del files["Sources/first/Package.swift"]
    files["Package.swift"] = MANIFEST
    files["Sources/worker/worker.swift"] = (release.source / "examples/polyglot/swift/worker.swift").read_text()
    for source in (release.source / "bindings/uniffi/swift/Tests/Conformance").iterdir():
        files[f"Sources/runner/{source.name}"] = source.read_text()
    package = DIST / f"compat/swift-{release.commit}"
    with locked(package):
        for name, code in files.items():
            path = package / name
            if not path.exists() or path.read_text() != code:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(code)
        run(SWIFT, "swift", "build", "--package-path", package, timeout=BUILD_TIMEOUT)
    return package / ".build/debug"


@pytest.fixture
def directory() -> Iterator[Path]:
    """A temporary directory that the chroot sees, whatever TMPDIR is."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        yield Path(name)


def test_documented_program_runs(programs: Path, directory: Path) -> None:
    assert run(SWIFT, programs / "first", cwd=directory) == "Ada\n6 3\n6 5\n"


def test_worker_runs(release: Release, programs: Path, directory: Path) -> None:
    check_worker(release, "Swift", directory, SWIFT, programs / "worker")


def test_conformance_runner_passes(release: Release, programs: Path, directory: Path) -> None:
    check_conformance(release, directory, SWIFT, programs / "runner")
