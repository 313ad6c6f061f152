"""The release's documented Python programs work with the new package."""

import re
import sys
from pathlib import Path

import pytest
from builds import NEW_BINARY
from nodes import Cluster
from processes import TIMEOUT, run
from released_programs import STORE_URL, check_worker, code_blocks, started

pytestmark = pytest.mark.release

PYTHON = (sys.executable, "-B")
GUIDES = "README basics celery coordination etcd-redis frameworks keys local-reads python queues shared-stores"


@pytest.mark.parametrize("page", ["python/README", "docs/transactions", *(f"docs/{name}" for name in GUIDES.split())])
def test_documented_programs_run(source: Path, page: str, tmp_path: Path) -> None:
    """A page's blocks are one program, and the comment after a `print` is its output."""
    program = "\n".join(code_blocks(source / f"{page}.md", "python"))
    expected = re.findall(r"^ *print\(.*\)  # (.*)$", program, re.MULTILINE)
    (tmp_path / "program.py").write_text(program)
    printed = iter(run(*PYTHON, "program.py", cwd=tmp_path, env=STORE_URL).splitlines())
    assert expected
    assert [line for line in expected if line in printed] == expected


def test_readme_programs_run(source: Path, tmp_path: Path) -> None:
    first, member = code_blocks(source / "README.md", "python")
    assert run(*PYTHON, "-c", first, cwd=tmp_path, env=STORE_URL) == "b'on'\n"
    with Cluster(tmp_path, 1) as cluster:
        cluster.bootstrap(NEW_BINARY)
        member = re.sub(r"127\.0\.0\.1:740\d", cluster.endpoints, member)
        assert run(*PYTHON, "-c", member, cwd=tmp_path) == "b'user/1' b'Ada'\nb'user/2' b'Grace'\n"
        assert cluster.cli(NEW_BINARY, "get", "fruit") == "pear\n"


def test_tutorial_programs_run(source: Path, tmp_path: Path) -> None:
    names = ("store", "stock", "order", "worker", "track")
    for name, code in zip(names, code_blocks(source / "docs/tutorial.md", "python"), strict=True):
        (tmp_path / f"{name}.py").write_text(code)
    assert run(*PYTHON, "stock.py", cwd=tmp_path) == "b'stock/apple' b'10'\nb'stock/pear' b'2'\n"
    orders = [run(*PYTHON, "order.py", "pear", cwd=tmp_path) for _ in range(3)]
    assert orders == ["orders/1\n", "orders/2\n", "sold out\n"]
    with started(tmp_path / "worker.log", *PYTHON, "worker.py") as worker:
        assert run(*PYTHON, "track.py", "orders/2", cwd=tmp_path) == "orders/2 has shipped\n"
        worker.process.terminate()
        assert worker.process.wait(TIMEOUT) == 0, worker.log.read_text()


def test_quickstart_runs(source: Path, tmp_path: Path) -> None:
    lines = run(*PYTHON, source / "examples/python/quickstart.py", cwd=tmp_path).splitlines()
    assert (lines[0], lines[-1]) == ("b'hello'", "True None")


def test_demo_runs(source: Path, tmp_path: Path) -> None:
    demo = source / "examples/python/demo.py"
    output = run(*PYTHON, demo, "--records=500", "--threads=8", "--distkv", NEW_BINARY, "--data-dir", tmp_path)
    assert re.search(r"acknowledged +500\n *lost +0\n *wrong +0\n", output), output


def test_worker_runs(source: Path, tmp_path: Path) -> None:
    check_worker("Python", tmp_path, *PYTHON, source / "examples/polyglot/worker.py")


def test_recipes_run(source: Path, tmp_path: Path) -> None:
    """The recipes are modules and interactive programs, which the file beside them drives."""
    driver = source / "examples/python/test_recipes.py"
    run(*PYTHON, "-m", "pytest", "-p", "no:cacheprovider", f"--basetemp={tmp_path / 'tmp'}", driver, cwd=tmp_path)
