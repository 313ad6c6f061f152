"""The tests that kombu runs on each transport, except those of priorities, message TTLs and lists of URLs."""

import os
import socket
import uuid

import distkv.contrib.celery  # noqa: F401 (registers the scheme)
import kombu
import pytest
from t.integration import common

TestBasics = common.BasicFunctionality
TestExchanges = common.BaseExchangeTypes
TestMessages = common.BaseMessage
TestEventLoop = common.BaseEventLoop


@pytest.fixture
def connection():
    return kombu.Connection(os.environ["LOCATION"], transport_options={"key_prefix": uuid.uuid4().hex})


@pytest.fixture
def invalid_connection():
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        yield kombu.Connection(f"distkv://127.0.0.1:{refusing.getsockname()[1]}?timeout=100ms")
