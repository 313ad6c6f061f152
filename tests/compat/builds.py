"""Locates the current build and the cached builds of releases."""

import fcntl
import hashlib
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path

from processes import BUILD_TIMEOUT, run

# Oldest first. The Makefile reads the same file.
RELEASES = Path(__file__).with_name("releases.txt").read_text().split()

ROOT = Path(__file__).resolve().parents[2]
DIST = ROOT / "dist"
NEW_BINARY = DIST / "bin/distkv"
NEW_LIBRARY = DIST / "lib/libdistkv.so.0"


def since(commit: str) -> list[str]:
    """Returns that release and the later ones."""
    return RELEASES[RELEASES.index(commit) :]


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Holds an exclusive lock on a file beside `path`."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{path}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


class Release:
    """A released commit. Its parts are built on first use."""

    def __init__(self, commit: str) -> None:
        self.commit = commit
        self.source = self.part("source")

    def part(self, name: str) -> Path:
        return Path(run(ROOT / "scripts/older.sh", self.commit, name, timeout=BUILD_TIMEOUT).strip())

    @cached_property
    def binary(self) -> Path:
        return self.part("program")

    @cached_property
    def library(self) -> Path:
        return self.part("library")

    def cached(self, name: str, key: object, build: Callable[[Path], None]) -> Path:
        """Returns a directory that `build` fills once for each `key`, and that appears only when complete."""
        directory = self.source.parent / "programs" / f"{name}-{hashlib.sha256(repr(key).encode()).hexdigest()[:12]}"
        with locked(directory):
            if not directory.exists():
                partial = Path(f"{directory}.partial")
                shutil.rmtree(partial, ignore_errors=True)
                partial.mkdir()
                build(partial)
                partial.rename(directory)
        return directory
