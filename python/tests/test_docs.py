"""What the documentation shows is what happens."""

import doctest
import inspect
import re
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import distkv
import pytest
from distkv import aio

from conftest import Run, succeeded

REPOSITORY = Path(__file__).parents[2]


def documented() -> Iterator[tuple[str, str]]:
    """All that the package offers, with what it says of itself."""
    for module in (distkv, aio):
        yield module.__name__, module.__doc__ or ""
        for name in module.__all__:
            offered = getattr(module, name)
            if isinstance(offered, ModuleType | str):
                continue
            yield f"{module.__name__}.{name}", inspect.getdoc(offered) or ""
            if isinstance(offered, type):
                for member, of in vars(offered).items():
                    if not member.startswith("_") and (inspect.isroutine(of) or isinstance(of, property)):
                        yield f"{module.__name__}.{name}.{member}", inspect.getdoc(of) or ""


DOCUMENTED = dict(documented())


@pytest.mark.parametrize("name", [name for name in DOCUMENTED if ">>>" in DOCUMENTED[name]])
def test_the_examples_of(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with distkv.Node() as node, node.client() as db:
        names = {"distkv": distkv, "db": db}
        example = doctest.DocTestParser().get_doctest(DOCUMENTED[name], names, name, None, None)
        said: list[str] = []
        doctest.DocTestRunner().run(example, out=said.append)
    assert not said, "".join(said)


def test_each_verb_shows_itself() -> None:
    verbs = ["put", "get", "get_entry", "delete", "get_many", "put_many", "batch", "scan", "update"]
    verbs += ["transact", "commit", "increment", "count", "delete_prefix"]
    verbs += ["watch", "ttl", "set_ttl", "lease", "lock", "try_lock", "campaign", "observe"]
    missing = [verb for verb in verbs if ">>>" not in DOCUMENTED[f"distkv.Client.{verb}"]]
    assert not missing


def test_all_that_is_offered_is_documented() -> None:
    assert not [name for name, text in DOCUMENTED.items() if not text]


# The programs of these pages need a shell or a server, so tests/docs runs them.
ELSEWHERE = {"tutorial.md", "operations.md", "embedding.md"}
PAGES = [
    str(page.relative_to(REPOSITORY))
    for pattern in ("python/README.md", "docs/*.md", "docs/reference/*.md")
    for page in sorted(REPOSITORY.glob(pattern))
    if "```python" in page.read_text() and page.name not in ELSEWHERE
]


@pytest.mark.parametrize("page", PAGES)
def test_the_programs_of(page: str, run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They are one program, from top to bottom. What stands behind `print(..)  #` is printed, in that order."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("STORE_URL", "./first")
    programs = re.findall(r"^```python\n(.*?)^```", (REPOSITORY / page).read_text(), re.DOTALL | re.MULTILINE)
    program = "\n".join(programs)
    expected = re.findall(r"^ *print\(.*\)  # (.*)$", program, re.MULTILINE)
    printed = iter(succeeded(run(program)).splitlines())
    assert expected
    for line in expected:
        assert line in printed, f"`{line}` was not printed, or not in its order"
