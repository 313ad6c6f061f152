"""Runs each test that takes `release` once for every release."""

import pytest
from builds import RELEASES, Release


@pytest.fixture(scope="session", params=RELEASES)
def release(request: pytest.FixtureRequest) -> Release:
    return Release(request.param)
