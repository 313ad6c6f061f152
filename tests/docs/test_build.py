"""The build and its cache after an interruption, and with unusual settings."""

import os
import shutil
import signal
import sys
from pathlib import Path

import pytest
from processes import require, run, run_unchecked, spawn, wait_until

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def clone(tmp_path, monkeypatch):
    """A directory with the build rules and no sources, and a cache of its own."""
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    for name in ("Makefile", "Cargo.toml", "tests/bench/bench.mk", "python/requirements-dev.txt"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    for name in ("MAKEFLAGS", "NO_CACHE", "CARGO_TARGET_DIR"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DISTKV_CACHE", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def cached(build="mkdir -p dist/out; head -c 1000000 /dev/zero >dist/out/file"):
    return ["scripts/cached.sh", "example", "Cargo.toml", "dist/out", "sh", "-c", build]


def test_a_killed_restore_leaves_no_truncated_output(clone):
    run(*cached())
    shutil.rmtree("dist")
    # This tar writes a part of the output and then waits to be killed.
    (clone / "tar").write_text(
        f'#!/bin/sh\n{shutil.which("tar")} "$@"\ntruncate -s 9 $(find dist -name file)\n: >ready\nread _'
    )
    (clone / "tar").chmod(0o755)
    with spawn(*cached("false"), env={"PATH": f"{clone}:{os.environ['PATH']}"}) as restore:
        wait_until(Path("ready").exists, "the partial restore")
        os.killpg(restore.pid, signal.SIGKILL)
    assert not Path("dist/out").exists()
    assert "restored" in run(*cached("false"))
    assert Path("dist/out/file").stat().st_size == 1000000


@pytest.mark.parametrize(
    ("part", "output"), [("program", "dist/bin/distkv"), ("library", "dist/lib/libdistkv.so.?.?.?")]
)
def test_a_killed_build_leaves_no_truncated_output(clone, part, output):
    # This install writes a part of its last argument and then waits to be killed.
    install = 'for to; do :; done\nmkdir -p "${to%/*}"\necho part >"$to"\n: >ready\nread _'
    for name, text in ("cargo", ""), ("install", install):
        (clone / name).write_text(f"#!/bin/sh\n{text}")
        (clone / name).chmod(0o755)
    env = {"PATH": f"{clone}:{os.environ['PATH']}", "ROCKSDB_LIB_DIR": "unused"}
    with spawn("make", f"compile-{part}", env=env) as build:
        wait_until(Path("ready").exists, "the partial copy")
        os.killpg(build.pid, signal.SIGKILL)
    assert not list(clone.glob(output))


def test_a_build_succeeds_if_it_cannot_be_saved(clone):
    (clone / "cache").touch()
    done = run_unchecked(*cached())
    assert done.returncode == 0
    assert "built, but not saved" in done.stderr
    assert Path("dist/out/file").exists()


def test_the_environment_follows_the_cache_and_ignores_cdpath(clone):
    script = '. scripts/env.sh; echo "$CARGO_TARGET_DIR"; echo "$RUSTC_WORKSPACE_WRAPPER"'
    printed = run("bash", "-c", script, env={"CDPATH": ".", "ROCKSDB_LIB_DIR": "unused"})
    assert printed.splitlines() == [f"{clone}/cache/target", f"{clone}/scripts/rustc.sh"]


def test_a_failure_of_cargo_is_not_followed_by_a_traceback(clone):
    done = run_unchecked("scripts/rocksdb.sh", clone / "absent/Cargo.toml")
    assert done.returncode != 0
    assert "absent/Cargo.toml" in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.usefixtures("clone")
def test_a_virtual_environment_without_pip_is_recreated():
    """The new pip has no index here, so it runs only as far as the search for maturin."""
    run(sys.executable, "-m", "venv", "--without-pip", ".venv")
    env = {"PIP_USER": "1", "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": "absent"}
    done = run_unchecked("make", "SKIP_SETUP=1", ".venv/.build-tools", env=env)
    assert "maturin" in done.stderr


def test_install_with_a_space_in_the_prefix_and_a_strict_umask(tmp_path):
    env = {"HOME": tmp_path, "MAKEFLAGS": ""}
    run("make", "-C", ROOT, "install", "PREFIX=~/my prefix", env=env, umask=0o077)
    assert run(tmp_path / "my prefix/bin/distkv", "--version").startswith("distkv ")
    assert (tmp_path / "my prefix/share/man/man1/distkv.1").exists()
    assert [path for path in tmp_path.glob("my prefix/*/**/*") if not path.stat().st_mode & 0o004] == []


def test_a_fully_static_link_and_cmake_through_a_linked_lib(tmp_path, monkeypatch):
    require("cmake", "pkg-config")
    monkeypatch.chdir(tmp_path)
    run("make", "-C", ROOT, "install", f"PREFIX={tmp_path}/usr", env={"MAKEFLAGS": ""})
    Path("lib").symlink_to("usr/lib")
    source = ROOT / "examples/c/quickstart.c"
    flags = run("pkg-config", "--static", "--cflags", "--libs", "distkv", env={"PKG_CONFIG_PATH": "usr/lib/pkgconfig"})
    run("cc", "-static", source, *flags.split(), "-o", "linked")
    run("./linked")
    Path("CMakeLists.txt").write_text(
        "cmake_minimum_required(VERSION 3.16)\nproject(example C)\nfind_package(distkv REQUIRED)\n"
        f'add_executable(example "{source}")\ntarget_link_libraries(example -static distkv::static)\n'
    )
    run("cmake", "-B", "build", f"-Ddistkv_DIR={tmp_path}/lib/cmake/distkv")
    run("cmake", "--build", "build", env={"MAKEFLAGS": ""})
    run("build/example")
