"""A release's Rust programs compile and run with the new `kvcore` and `distkv` crates."""

import json
import re
from pathlib import Path

import pytest
from builds import ROOT, Release, since
from nodes import Cluster
from processes import BUILD_TIMEOUT, require, run
from released_programs import check_conformance

# Must match the commands of the Makefile: after `make test`, cargo compiles nothing and only lists the artifacts.
CARGO_BUILD = """
. scripts/env.sh
[ ! -e dist/counts.profdata ] || export RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-use=$PWD/dist/counts.profdata"
cargo build --release --locked -p "$PACKAGE" --message-format=json-render-diagnostics
"""

with_crate = pytest.mark.parametrize("release", since("9a82615f"), indirect=True)


def compiler(package: str, without: str) -> list[str]:
    """A compiler command that can use the crates of a package's current release build, except one."""
    require("cargo", "rustc")
    crates = {}
    search_paths = set()
    messages = run("bash", "-ec", CARGO_BUILD, cwd=ROOT, env={"PACKAGE": package}, timeout=BUILD_TIMEOUT)
    for message in map(json.loads, messages.splitlines()):
        search_paths.update(message.get("linked_paths", []))
        for file in map(Path, message.get("filenames", [])):
            # Unoptimized crates are dependencies of build scripts and macros.
            if file.suffix == ".rlib" and message["profile"]["opt_level"] != "0":
                crates[message["target"]["name"]] = file
    del crates[without]
    search_paths.add(f"dependency={crates['kvcore'].parent}")
    return [
        *("rustc", "--edition=2024", "--cap-lints=allow", "-Cstrip=debuginfo"),
        *(f"-L{path}" for path in sorted(search_paths)),
        *(f"--extern={name}={file}" for name, file in crates.items()),
    ]


@pytest.fixture(scope="module")
def rustc() -> list[str]:
    return compiler("distkv-standalone", without="distkv_standalone")


@pytest.fixture(scope="session")
def rustc_with_crate(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """Has the dependencies of the conformance runner, and the new `distkv` crate with all its features."""
    command = compiler("conformance", without="distkv")
    library = tmp_path_factory.mktemp("crate") / "libdistkv.rlib"
    crate = ("--crate-name=distkv", "--crate-type=rlib", '--cfg=feature="rocksdb"', '--cfg=feature="serde"')
    run(*command, ROOT / "bindings/rust/src/lib.rs", *crate, "-o", library)
    return [*command, f"--extern=distkv={library}"]


def test_quickstart_runs(release: Release, rustc: list[str], tmp_path: Path) -> None:
    run(*rustc, release.source / "kvcore/examples/quickstart.rs", "--out-dir", tmp_path)
    assert "Vienna" in run(tmp_path / "quickstart", cwd=tmp_path)


def test_standalone_example_runs(release: Release, rustc: list[str], tmp_path: Path) -> None:
    sources = release.source / "examples/standalone/src"
    library, binary = tmp_path / "libdistkv_standalone.rlib", tmp_path / "distkv"
    crate = ("--crate-name=distkv_standalone", "--crate-type=rlib", '--cfg=feature="rocksdb"')
    run(*rustc, sources / "lib.rs", *crate, "-o", library, env={"CARGO_PKG_VERSION": "0.0.0"})
    run(*rustc, sources / "main.rs", f"--extern=distkv_standalone={library}", "-o", binary)
    with Cluster(tmp_path, 1) as cluster:
        cluster.bootstrap(binary)
        cluster.cli(binary, "put", "key", "value")
        assert cluster.cli(binary, "scan") == "key\tvalue\n"


@with_crate
def test_documented_program_runs(release: Release, rustc_with_crate: list[str], tmp_path: Path) -> None:
    page, source = (release.source / "docs/rust.md").read_text(), tmp_path / "manual.rs"
    source.write_text("".join(re.findall(r"^```rust\n(.*?)^```", page, re.DOTALL | re.MULTILINE)))
    run(*rustc_with_crate, source, "--out-dir", tmp_path)
    assert "Vienna" in run(tmp_path / "manual", cwd=tmp_path)


@with_crate
def test_crate_tests_pass(release: Release, rustc_with_crate: list[str], tmp_path: Path) -> None:
    run(*rustc_with_crate, "--test", release.source / "bindings/rust/tests/api/main.rs", "-o", tmp_path / "tests")
    assert re.search(r"test result: ok\. [1-9]", run(tmp_path / "tests", cwd=tmp_path))


@with_crate
def test_conformance_runner_passes(release: Release, rustc_with_crate: list[str], tmp_path: Path) -> None:
    runner = tmp_path / "runner"
    run(*rustc_with_crate, release.source / "tests/conformance/src/main.rs", "-o", runner)
    check_conformance(release, tmp_path, runner)
