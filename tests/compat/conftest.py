"""Runs each test that takes `release` once for every release."""

import signal

import pytest
from builds import RELEASES, Release

# A background shell ignores SIGINT and children inherit that, but some released programs interrupt themselves.
signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", params=RELEASES)
def release(request: pytest.FixtureRequest) -> Release:
    return Release(request.param)
