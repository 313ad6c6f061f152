"""The release's documented Rust programs compile and run with the new `distkv` and `kvcore` crates.

rustc links them with the libraries of the build under test, so the core is not compiled again. That build lists them
in `cargo-artifacts.json`, which is the output of cargo's `--message-format=json`.
"""

import json
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest
from builds import DIST, ROOT
from nodes import free_address
from processes import TIMEOUT, require, run, wait_until
from released_programs import STORE_URL, check_quick_start, code_blocks, started

pytestmark = pytest.mark.release


def compile_rust(source: Path, directory: Path, *crates: str) -> Path:
    require("rustc")
    messages = [json.loads(line) for line in (DIST / "cargo-artifacts.json").read_text().splitlines()]
    libraries = [(it, Path(file)) for it in messages for file in it.get("filenames", []) if file.endswith(".rlib")]
    macros = [Path(it["filenames"][0]) for it in messages if it.get("target", {}).get("kind") == ["proc-macro"]]
    paths = {path for it in messages for path in it.get("linked_paths", [])}
    paths |= {f"dependency={file.parent}" for file in [*macros, *(file for _, file in libraries)]}
    profile = next(it["profile"] for it, _ in libraries if it["target"]["name"] == "tokio")

    def library(crate: str) -> Path:
        found = [(it, file) for it, file in libraries if it["target"]["name"] == crate]
        assert found, f"the build under test has not compiled {crate}"
        # Build scripts and macros may have their own copy, with another profile or fewer features.
        return max(found, key=lambda pair: (pair[0]["profile"] == profile, len(pair[0]["features"])))[1]

    program = directory / source.stem
    run(
        *("rustc", "--edition=2024", "--cap-lints=allow", "-Cstrip=debuginfo", source, "-o", program),
        *(f"-L{path}" for path in sorted(paths)),
        *(f"--extern={crate}={library(crate)}" for crate in crates),
        # Selects the toolchain that compiled the libraries.
        cwd=ROOT,
    )
    return program


def test_documented_programs_run(source: Path, tmp_path: Path) -> None:
    (statements,) = code_blocks(source / "README.md", "rust")
    readme = f"async fn readme() -> distkv::Result<()> {{\n{statements}Ok(())\n}}\n"
    (tmp_path / "manual.rs").write_text("".join(code_blocks(source / "docs/rust.md", "rust")) + readme)
    check_quick_start(tmp_path, compile_rust(tmp_path / "manual.rs", tmp_path, "distkv", "tokio"), env=STORE_URL)


def test_kvcore_example_runs(source: Path, tmp_path: Path) -> None:
    program = compile_rust(source / "kvcore/examples/quickstart.rs", tmp_path, "kvcore")
    assert "Vienna" in run(program, cwd=tmp_path)


def request(address: str, method: str, path: str, body: object = None) -> tuple[int, bytes]:
    with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()


def test_axum_example_runs(source: Path, tmp_path: Path) -> None:
    crates = ("axum", "clap", "distkv", "serde", "tokio", "tracing", "tracing_subscriber")
    bank = compile_rust(source / "examples/axum/src/main.rs", tmp_path, *crates)
    web, peers = ([free_address() for _ in range(3)] for _ in range(2))

    def serves(address: str) -> bool:
        with suppress(ConnectionRefusedError):
            return request(address, "GET", "/accounts/ada")[0] == 404
        return False

    with ExitStack() as cleanup:
        for index in range(3):
            flags = (f"--http={web[index]}", f"--listen={peers[index]}", f"--join={','.join(peers)}")
            cleanup.enter_context(started(tmp_path / f"n{index}.log", bank, *flags, f"--data-dir=n{index}"))
        wait_until(lambda: all(map(serves, web)), "the instances to serve")
        assert request(web[0], "PUT", "/accounts/ada", {"balance": 100})[0] == 201
        assert request(web[1], "PUT", "/accounts/grace", {"balance": 0})[0] == 201
        assert request(web[2], "PUT", "/transfers/1", {"from": "ada", "to": "grace", "amount": 30})[0] == 200
        assert request(web[0], "GET", "/accounts/grace") == (200, b'{"balance":30}')
