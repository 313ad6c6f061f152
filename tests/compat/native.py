"""Compiles C and C++ programs, and selects the library they run on."""

import re
from pathlib import Path

from processes import require, run


def compile_native(source: Path, headers: Path, library: Path, directory: Path, *flags: str) -> Path:
    """Compiles a program into `directory`. It has no rpath."""
    compiler = ["g++", "-std=c++17"] if source.suffix == ".cpp" else ["gcc", "-std=c11"]
    require(compiler[0])
    program = directory / source.stem
    run(*compiler, source, f"-I{headers}", library, *flags, "-lpthread", "-o", program)
    return program


def loader_environment(library: Path, directory: Path) -> dict[str, object]:
    """Makes the dynamic loader use `library`, resolve all symbols at startup, and log to `directory`."""
    return {
        "LD_LIBRARY_PATH": library.parent,
        "LD_BIND_NOW": 1,
        "LD_DEBUG": "libs",
        "LD_DEBUG_OUTPUT": directory / "loader",
    }


def loaded_libraries(directory: Path) -> set[Path]:
    """Returns the distkv libraries that were loaded under `loader_environment`."""
    log = "".join(file.read_text() for file in directory.glob("loader.*"))
    return {Path(path) for path in re.findall(r"calling init: (.*/libdistkv\.so.*)", log)}
