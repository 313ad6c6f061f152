"""Runs the packages for arm64 and musl, and inspects those for macOS. `make test-platforms` builds them."""

import shlex
import signal
import sys
import zipfile
from pathlib import Path

import distkv
import pytest
from builds import DIST
from nodes import Cluster
from processes import run

ARM, MUSL, MACOS = "aarch64-unknown-linux-gnu", "x86_64-unknown-linux-musl", "aarch64-apple-darwin"
QEMU = ["qemu-aarch64-static", "-cpu", "cortex-a72", "-L", "/usr/aarch64-linux-gnu"]
EXTENSION = "distkv/_native.abi3.so"


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    """The contents of each target's tarball and wheel. A test needs only the targets that it uses."""

    class Packages(dict):
        def __missing__(self, target):
            directory = tmp_path_factory.mktemp(target)
            (tarball,) = DIST.glob(f"package-{target}/distkv-*.tar.gz")
            (wheel,) = DIST.glob(f"package-{target}/*.whl")
            run("tar", "-xf", tarball, "--strip-components=1", "-C", directory)
            with zipfile.ZipFile(wheel) as archive:
                archive.extractall(directory)
            return self.setdefault(target, directory)

    return Packages()


def link_host(package, target, output):
    flags = ["-target", target, f"-I{package}/include", f"-L{package}/lib", f"-Wl,-rpath,{package}/lib", "-ldistkv"]
    if "musl" in target:
        flags.append("-Wl,-z,stack-size=131072")  # musl's default for threads, which Zig would raise
    run(sys.executable, "-m", "ziglang", "cc", Path(__file__).with_name("host.c"), *flags, "-o", output)
    return output


def test_a_mixed_cluster_survives_kills_and_exchanges_directories(packages, tmp_path):
    emulated = tmp_path / "emulated"
    emulated.write_text(f'#!/bin/sh\nexec {shlex.join([*QEMU, f"{packages[ARM]}/bin/distkv"])} "$@"\n')
    emulated.chmod(0o755)
    programs = [emulated, packages[MUSL] / "bin/distkv", DIST / "bin/distkv"]
    written = {}

    def write_and_compare(db):
        batch = {b"key/%d" % n: b"%d" % n * 100 for n in range(len(written), len(written) + 200)}
        db.put_many(batch)
        written.update(batch)
        assert dict(db.scan(prefix="key/")) == written

    with Cluster(tmp_path / "cluster") as cluster:
        first = cluster.nodes[0]
        for node, program in zip(cluster.nodes, programs, strict=True):
            node.start(program, "--partitions=4" if node is first else f"--join={first.address}")
            node.wait_ready()
        cluster.wait_settled()
        with distkv.connect(cluster.endpoints, timeout=60) as db:
            for node in cluster.nodes:
                write_and_compare(db)
                node.stop(signal.SIGKILL)
                write_and_compare(db)
                node.start(node.binary)
                node.wait_ready()
                cluster.wait_settled()
            # A kill leaves the data in the log, and a clean stop in RocksDB's files.
            for stop in (signal.SIGKILL, signal.SIGTERM, signal.SIGTERM):
                for node in cluster.nodes:
                    node.stop(stop)
                programs.append(programs.pop(0))
                for node, program in zip(cluster.nodes, programs, strict=True):
                    # A running node would repair what it cannot read from the others.
                    run(program, "verify", node.directory)
                    node.start(program)
                for node in cluster.nodes:
                    node.wait_ready()
                cluster.wait_settled()
                write_and_compare(db)


@pytest.mark.parametrize(("target", "runner"), [(ARM, QEMU), (MUSL, [])], ids=["arm64", "musl"])
def test_a_c_program_forks_and_exits_with_an_open_store(packages, tmp_path, target, runner):
    program = link_host(packages[target], target.replace("-unknown", ""), tmp_path / "host")
    assert run(*runner, program, tmp_path / "data").split() == ["1", "2", "3"]
    assert run(*runner, program, tmp_path / "data").split() == ["4", "5", "6"]


@pytest.mark.parametrize(
    ("target", "tag"), [(ARM, "manylinux_2_28_aarch64"), (MUSL, "musllinux_1_2_x86_64"), (MACOS, "macosx_13_0_arm64")]
)
def test_the_wheel_has_the_extension(packages, target, tag):
    (metadata,) = packages[target].glob("*.dist-info/WHEEL")
    assert f"cp311-abi3-{tag}" in metadata.read_text()
    assert not list(packages[target].glob("*.libs")), "the wheel includes libraries of the build machine"
    exports = ["llvm-objdump", "--macho", "--exports-trie"] if target == MACOS else ["llvm-nm", "--dynamic"]
    symbols = run(*exports, packages[target] / EXTENSION)
    assert "PyInit__native" in symbols
    assert "rocksdb6DBImpl" not in symbols


@pytest.mark.parametrize("file", ["bin/distkv", "lib/libdistkv.dylib", EXTENSION])
def test_macos_binaries_need_only_the_system_and_sync_fully(packages, file):
    path = packages[MACOS] / file
    assert "ARM64" in run("llvm-objdump", "--macho", "--private-header", path)
    libraries = run("llvm-objdump", "--macho", "--dylibs-used", path).splitlines()[1 if file == "bin/distkv" else 2 :]
    assert libraries
    assert [line for line in libraries if not line.strip().startswith("/usr/lib/")] == []
    unresolved = [line for line in run("llvm-nm", "-m", "-u", path).splitlines() if "(from lib" not in line]
    assert [line for line in unresolved if "_Py" not in line] == []
    # RocksDB has this error message only if it makes the call.
    assert b"fcntl(F_FULLFSYNC)" in path.read_bytes()


def test_a_c_program_links_for_macos(packages, tmp_path):
    program = link_host(packages[MACOS], "aarch64-macos", tmp_path / "host")
    assert "@rpath/libdistkv.dylib" in run("llvm-objdump", "--macho", "--dylibs-used", program)
