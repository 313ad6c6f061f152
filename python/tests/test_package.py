"""What is installed: in an environment that has nothing else, and out of the source distribution."""

import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import distkv
import pytest

REPOSITORY = Path(__file__).parents[2]


def done(*command: str | Path, where: Path | None = None, **environment: str) -> str:
    """The output of a program that must end well."""
    ran = subprocess.run(
        command, cwd=where, capture_output=True, text=True, timeout=300, check=False, env=os.environ | environment
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout.strip()


@pytest.fixture(scope="module")
def clean(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The programs of an environment in which nothing but the wheel is installed."""
    (wheel,) = (REPOSITORY / "dist/python").glob("*.whl")
    home = tmp_path_factory.mktemp("clean")
    done(sys.executable, "-m", "venv", home)
    done(home / "bin/python", "-m", "pip", "install", "--quiet", "--no-index", wheel)
    return home / "bin"


def test_the_wheel_needs_nothing_else(clean: Path, tmp_path: Path) -> None:
    program = 'import distkv; db = distkv.open("data"); db["k"] = "v"; print(db["k"])'
    assert done(clean / "python", "-c", program, where=tmp_path) == "b'v'"
    listed = done(clean / "python", "-m", "pip", "list", "--format=freeze")
    assert f"distkv-embedded=={distkv.__version__}" in listed.splitlines()


@pytest.mark.parametrize("start", [["distkv"], ["python", "-m", "distkv"]], ids=["distkv", "python -m distkv"])
def test_the_program_comes_with_it(clean: Path, node: distkv.Node, start: list[str]) -> None:
    program = [clean / start[0], *start[1:]]
    assert done(*program, "--version") == f"distkv {distkv.__version__}"
    key = " ".join(start)
    done(*program, "put", key, "from the command line", "--endpoints", node.address)
    with node.client() as db:
        assert db.get(key) == b"from the command line"
    assert done(*program, "get", key, DISTKV_ENDPOINTS=node.address) == "from the command line"
    for wrong, code in ((["get", "absent", "--endpoints", node.address], 1), (["no such command"], 2)):
        assert subprocess.run([*program, *wrong], capture_output=True, check=False).returncode == code


def test_a_node_on_the_command_line_ends_when_it_is_asked_to(clean: Path) -> None:
    command = [clean / "python", "-m", "distkv", "serve", "--in-memory"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as serving:
        try:
            assert serving.stdout is not None
            ready = dict(word.split("=") for word in serving.stdout.readline().split()[1:])
            with distkv.connect(ready["listen"]) as db:
                db["k"] = "v"
            serving.terminate()
            assert serving.wait(60) == 0
        finally:
            serving.kill()


def test_the_source_distribution_is_whole(tmp_path: Path) -> None:
    """It is unpacked, and cargo finds in it all that is to be compiled; compiling takes too long for a test."""
    maturin = Path(sys.executable).with_name("maturin")
    done(maturin, "sdist", "--manifest-path", REPOSITORY / "python/Cargo.toml", "--out", tmp_path)
    (packed,) = tmp_path.glob("distkv_embedded-*.tar.gz")
    with tarfile.open(packed) as archive:
        archive.extractall(tmp_path, filter="data")
    source = packed.with_name(packed.name.removesuffix(".tar.gz"))
    manifest = source / "python/Cargo.toml"
    told = json.loads(done("cargo", "metadata", "--offline", "--format-version", "1", "--manifest-path", manifest))
    assert {"kvcore", "distkv-python"} <= {package["name"] for package in told["packages"]}
    # What cargo does not know of: what the core's build script reads, and the licence.
    protocol = [path.name for path in (REPOSITORY / "proto/distkv/v1").glob("*.proto")]
    assert sorted(path.name for path in (source / "kvcore/crates/rpc/proto/distkv/v1").iterdir()) == sorted(protocol)
    assert (source / "LICENSE").read_text() == (REPOSITORY / "LICENSE").read_text()
