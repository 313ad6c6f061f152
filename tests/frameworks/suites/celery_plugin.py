"""A pytest plugin that runs Celery's integration tests on distkv."""

import os
import subprocess
import sys
from collections.abc import Iterator
from functools import partialmethod

import distkv.contrib.celery  # noqa: F401 (registers the scheme)
import pytest
from celery.app.control import Inspect

SERVER = """
import fakeredis
server = fakeredis.TcpFakeServer(("127.0.0.1", 0))
print(server.server_address[1], flush=True)
server.serve_forever()
"""

# There is one worker, so each test's teardown need not wait for more replies.
Inspect.__init__ = partialmethod(Inspect.__init__, limit=1, timeout=30)

EXCLUDED = (
    # They read the keys or channels of Celery's Redis backend.
    "test_task_redis_result_backend",
    "test_redis_subscribed_channels_leak",
    "test_chord_on_error",
    # Celery expects them to fail on Redis too.
    "test_chord_header_id_duplicated_on_rabbitmq_msg_duplication",
    "test_error_propagates_from_chord",
    # It fails if 50 tasks take more than 2 s.
    "test_mutable_errback_called_by_chord_from_group_fail_multiple_on_body_failure",
)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    excluded = [item for item in items if set(item.nodeid.partition("[")[0].split("::")).intersection(EXCLUDED)]
    config.hook.pytest_deselected(items=excluded)
    items[:] = [item for item in items if item not in excluded]


@pytest.fixture(scope="session", autouse=True)
def side_effects() -> Iterator[None]:
    """The tasks of these tests record what they did with a Redis client."""
    with subprocess.Popen([sys.executable, "-c", SERVER], stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout
        os.environ.update(REDIS_HOST="127.0.0.1", REDIS_PORT=server.stdout.readline().strip())
        yield
        server.kill()
