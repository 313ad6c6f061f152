"""A release's Rust examples compile and run with the new kvcore."""

import json
from pathlib import Path

import pytest
from builds import ROOT, Release
from nodes import Cluster
from processes import BUILD_TIMEOUT, require, run

# Must match the command of `make build`: cargo then compiles nothing and only lists the artifacts.
CARGO_BUILD = """
. scripts/env.sh
[ ! -e dist/counts.profdata ] || export RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-use=$PWD/dist/counts.profdata"
cargo build --release --locked -p distkv-standalone --message-format=json-render-diagnostics
"""


@pytest.fixture(scope="module")
def rustc() -> list[str]:
    """A compiler command that can use kvcore and the third-party crates of the current release build."""
    require("cargo", "rustc")
    crates = {}
    search_paths = set()
    for message in map(json.loads, run("bash", "-ec", CARGO_BUILD, cwd=ROOT, timeout=BUILD_TIMEOUT).splitlines()):
        search_paths.update(message.get("linked_paths", []))
        for file in map(Path, message.get("filenames", [])):
            # Unoptimized crates are dependencies of build scripts and macros.
            if file.suffix == ".rlib" and message["profile"]["opt_level"] != "0":
                crates[message["target"]["name"]] = file
    del crates["distkv_standalone"]
    search_paths.add(f"dependency={crates['kvcore'].parent}")
    return [
        *("rustc", "--edition=2024", "--cap-lints=allow", "-Cstrip=debuginfo"),
        *(f"-L{path}" for path in sorted(search_paths)),
        *(f"--extern={name}={file}" for name, file in crates.items()),
    ]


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
