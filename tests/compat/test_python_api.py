"""The names and parameters in a release's Python sources and stubs exist in the new package."""

import ast
import importlib
import inspect
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from builds import RELEASES, Release, since
from distkv import _settings

Function = ast.FunctionDef | ast.AsyncFunctionDef

ADAPTERS = ("cachelib", "django", "flask_caching", "langgraph", "limits")


def exported_names(module: Path) -> Any:
    assignments = (node for node in ast.parse(module.read_text()).body if isinstance(node, ast.Assign))
    return next(ast.literal_eval(node.value) for node in assignments if ast.unparse(node.targets[0]) == "__all__")


def definitions(file: Path, name: str) -> Iterator[ast.ClassDef | Function]:
    """Finds a name through the package's imports. A class is followed by its bases from the package."""
    for node in ast.parse(file.read_text()).body:
        if isinstance(node, ast.ClassDef | Function) and node.name == name:
            yield node
            for base in getattr(node, "bases", []):
                yield from definitions(file, ast.unparse(base))
        elif isinstance(node, ast.ImportFrom) and node.level == 1 and node.module:
            for alias in node.names:
                if (alias.asname or alias.name) == name:
                    yield from definitions(next(file.parent.glob(f"{node.module}.py*")), alias.name)


def function_problems(name: str, old: Function, new: Any) -> Iterator[str]:
    """Binds the shortest and the longest calls that the old signature allows to the new one."""
    signature = inspect.signature(new)
    arguments = old.args
    positional = [argument.arg for argument in arguments.posonlyargs + arguments.args]
    if old.name in {"__init__", "__new__"} or positional[:1] == ["cls"]:
        positional = positional[1:]
    keywords = {
        argument.arg: default for argument, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    }
    required = {keyword: None for keyword, default in keywords.items() if default is None}
    named = {argument.arg: argument.arg for argument in arguments.args if argument.arg not in {"self", "cls"}}
    try:
        signature.bind(*positional[: len(positional) - len(arguments.defaults)], **required)
        by_position = signature.bind(*positional, **keywords)
        by_name = signature.bind(*positional[: len(positional) - len(named)], **named, **keywords)
    except TypeError as error:
        yield f"{name}: {error}"
    else:
        if by_position != by_name:
            yield f"{name}: positional parameters are reordered"


def class_problems(old: ast.ClassDef, new: type, overridden: set[str]) -> Iterator[str]:
    """Checks the members of a class, except those that a subclass has overridden, and adds them to that set."""
    bases = {base.__name__ for base in new.__mro__[1:]}
    for base in old.bases:
        if issubclass(new, BaseException) and ast.unparse(base).split(".")[-1] not in bases:
            yield f"{old.name} is not a subclass of {ast.unparse(base)}"
    members = {*dir(new), *(name for base in new.__mro__ for name in inspect.get_annotations(base))}
    skipped = set(overridden)
    for node in old.body:
        if not isinstance(node, Function | ast.AnnAssign):
            continue
        member = node.name if isinstance(node, Function) else ast.unparse(node.target)
        name = f"{old.name}.{member}"
        if member in skipped or (member.startswith("_") and not member.endswith("__")):
            continue
        overridden.add(member)
        if member not in members:
            yield f"{name} is missing"
        elif isinstance(node, Function) and "property" not in map(ast.unparse, node.decorator_list):
            yield from function_problems(name, node, new if member in {"__init__", "__new__"} else getattr(new, member))


@pytest.mark.parametrize(
    ("release", "module_name", "file_name"),
    [(commit, *module) for commit in RELEASES for module in [("distkv", "__init__.py"), ("distkv.aio", "aio.py")]]
    + [(commit, f"distkv.contrib.{name}", f"contrib/{name}.py") for commit in since("0ac056ba") for name in ADAPTERS]
    + [(commit, "distkv.contrib.celery", "contrib/celery/__init__.py") for commit in since("9a82615f")],
    indirect=["release"],
)
def test_names_and_parameters_exist(release: Release, module_name: str, file_name: str) -> None:
    file = release.source / "python/distkv" / file_name
    module = importlib.import_module(module_name)
    names = set(exported_names(file))
    assert names - (set(module.__all__) & set(dir(module))) == set()
    problems: list[str] = []
    for name in sorted(names - {"__version__"}):
        nodes, new = list(definitions(file, name)), getattr(module, name)
        assert nodes, name
        overridden: set[str] = set()
        for node in nodes:
            is_class = isinstance(node, ast.ClassDef)
            problems += class_problems(node, new, overridden) if is_class else function_problems(name, node, new)
    assert problems == []


@pytest.mark.parametrize("name", ["Settings", "ClientSettings"])
@pytest.mark.parametrize("release", since("e09bf78"), indirect=True)
def test_setting_keywords_exist(release: Release, name: str) -> None:
    """Signatures show only `**settings`. The package's own tests compare its TypedDicts with what the core accepts."""
    classes = definitions(release.source / "python/distkv/_settings.py", name)
    old = {ast.unparse(field.target) for node in classes for field in node.body if isinstance(field, ast.AnnAssign)}
    assert "tls_dir" in old
    assert old - inspect.get_annotations(getattr(_settings, name)).keys() == set()
