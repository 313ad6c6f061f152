"""A release's Python programs work with the new package."""

import re
import sys
from pathlib import Path

import pytest
from builds import NEW_BINARY, RELEASES, Release, since
from processes import run
from released_programs import check_conformance, check_worker

PYTHON = (sys.executable, "-B")


def test_quickstart_runs(release: Release, tmp_path: Path) -> None:
    lines = run(*PYTHON, release.source / "examples/python/quickstart.py", cwd=tmp_path).splitlines()
    assert (lines[0], lines[-1]) == ("b'hello'", "True None")


def test_demo_runs(release: Release, tmp_path: Path) -> None:
    demo = release.source / "examples/python/demo.py"
    output = run(*PYTHON, demo, "--records=500", "--threads=8", "--distkv", NEW_BINARY, "--data-dir", tmp_path)
    assert re.search(r"acknowledged +500\n *lost +0\n *wrong +0\n", output), output


def test_worker_runs(release: Release, tmp_path: Path) -> None:
    check_worker(release, "Python", tmp_path, *PYTHON, release.source / "examples/polyglot/worker.py")


@pytest.mark.parametrize("release", since("e09bf78"), indirect=True)
def test_recipes_run(release: Release, tmp_path: Path) -> None:
    tests = release.source / "examples/python/test_recipes.py"
    run(*PYTHON, "-m", "pytest", "-p", "no:cacheprovider", f"--basetemp={tmp_path / 'tmp'}", tests, cwd=tmp_path)


@pytest.mark.parametrize(
    ("release", "page"),
    [(commit, page) for commit in RELEASES for page in ("python/README.md", "docs/python.md")]
    + [(commit, "docs/transactions.md") for commit in since("e09bf78")]
    + [(commit, f"docs/{page}.md") for commit in since("0ac056ba") for page in ("keys", "queues", "frameworks")]
    + [(commit, f"docs/{page}.md") for commit in since("9a82615f") for page in ("celery", "local-reads")],
    indirect=["release"],
)
def test_documented_programs_run(release: Release, page: str, tmp_path: Path) -> None:
    text = (release.source / page).read_text()
    program = "\n".join(re.findall(r"^```python\n(.*?)^```", text, re.DOTALL | re.MULTILINE))
    expected = re.findall(r"^ *print\(.*\)  # (.*)$", program, re.MULTILINE)
    (tmp_path / "program.py").write_text(program)
    printed = iter(run(*PYTHON, "program.py", cwd=tmp_path).splitlines())
    assert expected
    assert [line for line in expected if line in printed] == expected


@pytest.mark.parametrize("flags", [[], ["--aio"]], ids=["blocking", "asyncio"])
def test_conformance_runner_passes(release: Release, flags: list[str], tmp_path: Path) -> None:
    check_conformance(release, tmp_path, *PYTHON, release.source / "python/tests/conformance/play.py", *flags)
