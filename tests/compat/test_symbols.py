"""The new C library exports every symbol of a release, and no library exports those of a dependency."""

from pathlib import Path

from builds import NEW_LIBRARY, Release
from distkv import _native
from native import exported_symbols, recorded_symbols


def test_exported_symbols_exist(release: Release) -> None:
    old = recorded_symbols(release)
    assert "distkv_version" in old
    assert old - exported_symbols(NEW_LIBRARY) == set()


def test_the_bindings_export_only_their_own_symbols() -> None:
    assert exported_symbols(Path(_native.__file__)) == {"PyInit__native"}
    uniffi = exported_symbols(NEW_LIBRARY.parents[1] / "uniffi/lib/libdistkv_uniffi.so")
    assert uniffi
    assert {name for name in uniffi if "distkv" not in name.lower()} == set()
