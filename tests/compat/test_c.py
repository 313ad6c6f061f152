"""The release's documented C and C++ programs compile and run with the new headers and library."""

from pathlib import Path

import pytest
from builds import DIST, NEW_LIBRARY
from native import compile_native, loaded_libraries, loader_environment
from processes import run
from released_programs import STORE_URL, check_quick_start, check_worker, code_blocks

pytestmark = pytest.mark.release

DOCUMENTED = [f"{name}.c" for name in ("first", "count", "transact", "coordinate", "work", "later", "logging")] + [
    f"{name}.cpp" for name in ("first", "errors", "many", "transact", "coordinate", "work", "later", "monitoring")
]


def recompiled(source: Path, directory: Path) -> Path:
    return compile_native(source, DIST / "include", NEW_LIBRARY, directory)


@pytest.mark.parametrize("name", DOCUMENTED)
def test_documented_program_runs(source: Path, name: str, tmp_path: Path) -> None:
    stem, language = name.split(".")
    # A complete program has its name in a comment on the first line.
    (code,) = (code for code in code_blocks(source / f"docs/{language}.md", language) if code.split()[1] == name)
    (tmp_path / name).write_text(code)
    program, environment = recompiled(tmp_path / name, tmp_path), loader_environment(NEW_LIBRARY, tmp_path)
    if stem == "first":
        check_quick_start(tmp_path, program, env=environment | STORE_URL)
    else:
        run(program, cwd=tmp_path, env=environment)
    assert loaded_libraries(tmp_path) == {NEW_LIBRARY}


@pytest.mark.parametrize("name", ["c/quickstart.c", "cpp/quickstart.cpp"])
def test_example_runs(source: Path, name: str, tmp_path: Path) -> None:
    run(recompiled(source / "examples" / name, tmp_path), cwd=tmp_path, env=loader_environment(NEW_LIBRARY, tmp_path))
    assert loaded_libraries(tmp_path) == {NEW_LIBRARY}


def test_worker_runs(source: Path, tmp_path: Path) -> None:
    worker = recompiled(source / "examples/polyglot/worker.cpp", tmp_path)
    check_worker("C++", tmp_path, worker, env=loader_environment(NEW_LIBRARY, tmp_path))
    assert loaded_libraries(tmp_path) == {NEW_LIBRARY}
