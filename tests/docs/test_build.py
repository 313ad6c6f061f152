"""The build and its cache after an interruption, and with unusual settings."""

import os
import re
import shutil
import signal
import sys
from pathlib import Path

import pytest
from distkv import __version__
from processes import require, run, run_unchecked, spawn, wait_until

ROOT = Path(__file__).resolve().parents[2]
RULES = ("Makefile", "tests/suites.mk", "tests/bench/bench.mk")


@pytest.fixture
def clone(tmp_path, monkeypatch):
    """A directory with the build rules and no sources, and a cache of its own."""
    clone = tmp_path / "clone"
    shutil.copytree(ROOT / "scripts", clone / "scripts")
    for name in (*RULES, ".gitignore", "Cargo.toml", "Cargo.lock", ".cargo/config.toml", "python/requirements-dev.txt"):
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, clone / name)
    for name in ("MAKEFLAGS", "SOURCE_COPY", "CARGO_TARGET_DIR"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("DISTKV_CACHE", str(tmp_path / "cache"))
    monkeypatch.chdir(clone)
    return clone


def copy_of(clone):
    """Updates the copy of the sources from a clone, and returns its path."""
    script = '. scripts/copy.sh; echo "$SOURCE_COPY"'
    return Path(run("bash", "-ec", script, cwd=clone, env={"ROCKSDB_LIB_DIR": "unused"}).strip())


def test_the_copy_changes_only_where_the_contents_of_a_clone_differ(clone, tmp_path):
    for name in ("same", "changed", "deleted"):
        (clone / name).write_text("one")
    copy = copy_of(clone)
    (copy / "dist").mkdir()
    (copy / "dist/output").touch()
    for name in ("same", "changed"):
        os.utime(copy / name, (1000, 1000))

    other = shutil.copytree(clone, tmp_path / "other", copy_function=shutil.copy)
    (other / "changed").write_text("two")
    os.utime(other / "changed", (1000, 1000))
    (other / "deleted").unlink()
    assert copy_of(other) == copy
    assert (copy / "same").stat().st_mtime == 1000
    assert (copy / "changed").read_text() == "two"
    assert (copy / "changed").stat().st_mtime > 1000
    assert not (copy / "deleted").exists()
    assert (copy / "dist/output").exists()


def test_the_copy_is_not_updated_while_it_is_in_use(clone, tmp_path):
    env = {"ROCKSDB_LIB_DIR": "unused"}
    copy, log = copy_of(clone), tmp_path / "log"
    with spawn("bash", "-ec", ". scripts/copy.sh; : >../ready; read _", env=env) as first, log.open("w") as file:
        wait_until((tmp_path / "ready").exists, "the first user of the copy")
        (clone / "new").touch()
        with spawn("bash", "-ec", ". scripts/copy.sh", env=env, stderr=file):
            wait_until(lambda: "waiting" in log.read_text(), "the second user to wait")
            assert not (copy / "new").exists()
            first.kill()
            wait_until((copy / "new").exists, "the update")


def test_a_failed_step_fails_and_is_timed(clone):
    done = run_unchecked("scripts/timed.sh", "example", "sh", "-c", "echo out; echo err >&2; exit 3")
    assert (done.returncode, done.stderr) == (3, "err\n")
    assert re.fullmatch(r"out\nstep example +\d+ s, +\d+ s of CPU: FAILED\n", done.stdout)
    assert "FAILED" in (clone / "dist/times").read_text()


@pytest.mark.parametrize("output", ["dist/bin/distkv", "dist/lib/libdistkv.a"])
def test_a_killed_build_leaves_no_truncated_output(clone, output):
    # This install writes a part of its last argument and then waits to be killed.
    install = 'for to; do :; done\nmkdir -p "${to%/*}"\necho part >"$to"\n: >ready\nread _'
    for name, text in ("cargo", ""), ("install", install):
        (clone / name).write_text(f"#!/bin/sh\n{text}")
        (clone / name).chmod(0o755)
    env = {"PATH": f"{clone}:{os.environ['PATH']}", "ROCKSDB_LIB_DIR": "unused"}
    with spawn("make", "SKIP_SETUP=1", output, env=env) as build:
        wait_until(Path("ready").exists, "the partial copy")
        os.killpg(build.pid, signal.SIGKILL)
    assert [path.name for path in clone.glob("dist/*/*") if path.name.endswith(("distkv", ".a", __version__))] == []


def test_the_environment_follows_the_cache_and_ignores_cdpath(clone):
    script = '. scripts/env.sh; echo "$CARGO_TARGET_DIR"; echo "$RUSTC_WORKSPACE_WRAPPER"'
    printed = run("bash", "-c", script, env={"CDPATH": ".", "ROCKSDB_LIB_DIR": "unused"})
    assert printed.splitlines() == [f"{clone.parent}/cache/target", f"{clone}/scripts/rustc.sh"]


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
