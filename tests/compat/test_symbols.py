"""No library exports the symbols of a dependency, which would clash with the host program's own copy of it."""

from pathlib import Path

from builds import DIST
from distkv import _native
from processes import run


def exported_symbols(library):
    listing = run("nm", "--dynamic", "--defined-only", "--portability", library)
    return {line.split()[0] for line in listing.splitlines()}


def test_the_bindings_export_only_their_own_symbols():
    assert exported_symbols(Path(_native.__file__)) == {"PyInit__native"}
    uniffi = exported_symbols(DIST / "uniffi/lib/libdistkv_uniffi.so")
    assert uniffi
    assert {name for name in uniffi if "distkv" not in name.lower()} == set()
