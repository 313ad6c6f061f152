"""Under gevent, a waiting call lets other greenlets run. Each program has its own process, for monkey patching."""

import subprocess
import sys
from pathlib import Path

import pytest
from conftest import succeeded

PROGRAMS = [
    "waiting",
    "many_greenlets",
    "callbacks",
    "shared_scan",
    "cancellation",
    "opening_and_closing",
    "hub_and_threads",
    "fork",
    "logs",
    "worker",
    "exit_while_waiting",
]


@pytest.mark.parametrize("patching", ["plain", "patched"])
@pytest.mark.parametrize("name", PROGRAMS)
def test_program(name, patching):
    command = [sys.executable, Path(__file__).with_name("gevent_programs.py"), name, patching]
    assert succeeded(subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)) == "done"


def test_distkv_neither_imports_gevent_nor_creates_a_hub(run):
    program = """
        import sys, distkv
        with distkv.Node(partitions=1) as node, node.client() as db:
            db["key"] = "value"
            assert not {"gevent", "greenlet"} & sys.modules.keys()
            from gevent._hub_local import get_hub_if_exists
            db["key"] = "other"
        print(get_hub_if_exists())
    """
    assert succeeded(run(program)) == "None"
