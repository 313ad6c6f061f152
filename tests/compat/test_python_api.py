"""The names and parameters in a release's Python sources and stubs exist in the new package."""

import ast
import importlib
import inspect
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from builds import Release

Function = ast.FunctionDef | ast.AsyncFunctionDef


def exported_names(module: Path) -> Any:
    assignments = (node for node in ast.parse(module.read_text()).body if isinstance(node, ast.Assign))
    return next(ast.literal_eval(node.value) for node in assignments if ast.unparse(node.targets[0]) == "__all__")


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


def class_problems(old: ast.ClassDef, new: type) -> Iterator[str]:
    bases = {base.__name__ for base in new.__mro__[1:]}
    for base in old.bases:
        if issubclass(new, BaseException) and ast.unparse(base).split(".")[-1] not in bases:
            yield f"{old.name} is not a subclass of {ast.unparse(base)}"
    members = {*dir(new), *inspect.get_annotations(new)}
    for node in old.body:
        if not isinstance(node, Function | ast.AnnAssign):
            continue
        member = node.name if isinstance(node, Function) else ast.unparse(node.target)
        name = f"{old.name}.{member}"
        if member.startswith("_") and not member.endswith("__"):
            continue
        if member not in members:
            yield f"{name} is missing"
        elif isinstance(node, Function) and "property" not in map(ast.unparse, node.decorator_list):
            yield from function_problems(name, node, new if member in {"__init__", "__new__"} else getattr(new, member))


@pytest.mark.parametrize(
    ("name", "exports", "definitions"), [("distkv", "__init__.py", "_*.py*"), ("distkv.aio", "aio.py", "aio.py")]
)
def test_names_and_parameters_exist(release: Release, name: str, exports: str, definitions: str) -> None:
    package = release.source / "python/distkv"
    module = importlib.import_module(name)
    names = set(exported_names(package / exports))
    assert names - (set(module.__all__) & set(dir(module))) == set()
    problems: list[str] = []
    checked = {"__version__"}
    for file in package.glob(definitions):
        for node in ast.parse(file.read_text()).body:
            if isinstance(node, ast.ClassDef | Function) and node.name in names:
                new = getattr(module, node.name)
                is_class = isinstance(node, ast.ClassDef)
                problems += class_problems(node, new) if is_class else function_problems(node.name, node, new)
                checked.add(node.name)
    assert names <= checked
    assert problems == []
