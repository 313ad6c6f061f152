"""Compiles C and C++ programs against a release, and selects the library they run on."""

import re
from collections.abc import Sequence
from pathlib import Path

from builds import Release
from processes import require, run


def compile_native(release: Release, sources: Sequence[Path], *flags: str) -> Path:
    """Compiles against the release's headers and library, once. The program has no rpath."""
    compiler = ["g++", "-std=c++17"] if sources[0].suffix == ".cpp" else ["gcc", "-std=c11"]
    require(compiler[0])
    options = [f"-I{release.source}/include", "-Wl,--as-needed", release.library, *flags, "-lpthread", "-ldl"]

    def build(directory: Path) -> None:
        run(*compiler, *sources, *options, "-o", directory / "program")

    key = (compiler, options, [source.read_text() for source in sources])
    return release.cached(sources[0].name, key, build) / "program"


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


def exported_symbols(library: Path) -> set[str]:
    require("nm")
    return {line.split()[-1] for line in run("nm", "--dynamic", "--defined-only", library).splitlines()}


def recorded_symbols(release: Release) -> set[str]:
    return set((release.source / "bindings/c/symbols.txt").read_text().split())
