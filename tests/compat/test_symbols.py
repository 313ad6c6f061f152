"""The new C library exports every symbol of a release."""

from builds import NEW_LIBRARY, Release
from native import exported_symbols, recorded_symbols


def test_exported_symbols_exist(release: Release) -> None:
    old = recorded_symbols(release)
    assert "distkv_version" in old
    assert old - exported_symbols(NEW_LIBRARY) == set()
