"""`/livez` passes while a node waits for others, and not while its process is frozen."""

import os
import shutil
import signal
from contextlib import closing
from http.client import HTTPConnection

import pytest
from conftest import BINARY
from nodes import Node, free_address
from processes import wait_until


def status(address, path, timeout=60):
    """None while the port is closed."""
    with closing(HTTPConnection(address, timeout=timeout)) as connection:
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except ConnectionError:
            return None


def test_a_node_that_waits_to_join_is_live_unless_it_is_frozen(site, tmp_path):
    node = Node(tmp_path / "data", site)
    http = free_address()
    node.start(BINARY, f"--join={free_address()}", f"--http-listen={http}", "--start-timeout=600")
    wait_until(lambda: status(http, "/livez") == 200, "the probe")
    assert [status(http, path) for path in ("/servez", "/readyz")] == [503, 503]

    node.process.send_signal(signal.SIGSTOP)
    os.waitpid(node.process.pid, os.WUNTRACED)
    with pytest.raises(TimeoutError):
        status(http, "/livez", timeout=1)
    node.process.send_signal(signal.SIGCONT)
    assert status(http, "/livez") == 200


def test_a_corrupt_node_that_waits_to_be_rebuilt_is_live(site):
    node = site.add_node()
    node.stop()
    shutil.rmtree(node.directory / "state")
    node.start(BINARY, *node.flags, "--rebuild", f"--join={free_address()}", "--start-timeout=600")
    wait_until(lambda: "rejoining under a new id" in node.log.read_text(), "the rebuild")
    wait_until(lambda: status(node.http, "/livez") == 200, "the probe")
    assert status(node.http, "/servez") == 503
