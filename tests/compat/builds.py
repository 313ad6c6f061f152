"""Locates the build under test, the fixtures, and the cached build of the previous release."""

from functools import cache
from pathlib import Path

from processes import BUILD_TIMEOUT, run

RELEASE = "076a40ae"

ROOT = Path(__file__).resolve().parents[2]
FIXTURES = Path(__file__).resolve().with_name("fixtures")
DIST = ROOT / "dist"
NEW_BINARY = DIST / "bin/distkv"
NEW_LIBRARY = DIST / "lib/libdistkv.so.0"


@cache
def released(part: str) -> Path:
    """Returns the release's `program`, `library` or `source`. The first two are built on first use."""
    return Path(run(ROOT / "scripts/older.sh", RELEASE, part, timeout=BUILD_TIMEOUT).strip())


def unpack(fixture: str, directory: Path) -> None:
    run("tar", "--no-same-owner", "-xf", FIXTURES / f"{fixture}.tar.xz", "-C", directory)
