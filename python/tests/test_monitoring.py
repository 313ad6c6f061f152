"""Metrics, and logs through `logging`."""

import asyncio
import contextlib
from http.client import HTTPConnection

import distkv
import pytest
from conftest import Run, succeeded
from distkv import aio


def test_metrics_by_call_and_over_http() -> None:
    with distkv.Node(partitions=1, http_listen="127.0.0.1:0") as node:
        assert "# TYPE distkv_" in node.metrics()
        assert node.http_address is not None
        with contextlib.closing(HTTPConnection(node.http_address, timeout=30)) as http:
            http.request("GET", "/metrics")
            assert b"# TYPE distkv_" in http.getresponse().read()
    with pytest.raises(distkv.ClosedError):
        node.metrics()


def test_metrics_with_asyncio() -> None:
    async def main() -> None:
        async with aio.Node(partitions=1) as node:
            assert node.http_address is None
            assert "# TYPE distkv_" in await node.metrics()

    asyncio.run(main())


def test_only_the_plaintext_warning_is_printed_by_default(run: Run) -> None:
    program = """
        import distkv
        distkv.Node(partitions=1, secret="0123456789abcdef" * 2, allow_plaintext=True).close()
    """
    done = run(program)
    assert done.returncode == 0, done.stderr
    (line,) = done.stderr.splitlines()
    assert "allow_plaintext gives full access" in line


# Configures logging after the node has started.
SETUP = """
        import logging, os, sys, threading, warnings, distkv
        assert threading.active_count() == 1
        db = distkv.Node(partitions=1).client()
        handler = logging.Handler()
        handler.emit = lambda record: print(record.name, record.levelname, record.getMessage(), flush=True)
        logging.getLogger("distkv.audit").addHandler(handler)
        logging.getLogger("distkv").setLevel(logging.INFO)
"""


def test_the_last_records_are_delivered_at_exit(run: Run) -> None:
    program = """
        db.add_user("grace")
        print(db.create_token("grace").split("_")[-1], file=sys.stderr, end="")
    """
    done = run(SETUP + program)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("distkv.audit INFO admin action")
    assert "grace" in done.stdout
    assert done.stderr not in done.stdout


def test_delivery_survives_a_raising_handler(run: Run) -> None:
    program = """
        handler.emit = lambda record: sys.exit(record.getMessage())
        db.add_user("grace")
        db.add_user("hedy")
    """
    done = run(SETUP + program)
    assert done.returncode == 0
    assert "grace" in done.stderr
    assert "hedy" in done.stderr


def test_a_blocked_handler_blocks_neither_the_node_nor_exit(run: Run) -> None:
    program = """
        entered = threading.Event()
        handler.emit = lambda record: (entered.set(), threading.Event().wait())
        db.add_user("grace")
        assert entered.wait(30)
        for _ in range(1100):  # more than the queue holds
            db.add_user("grace")
        print("end")
    """
    assert succeeded(run(SETUP + program)) == "end"


def test_logs_start_after_an_interrupted_start(run: Run) -> None:
    program = """
        import logging, sys, distkv
        from unittest import mock
        logging.basicConfig(stream=sys.stdout, level=logging.INFO)
        with mock.patch("distkv._logs.start", side_effect=KeyboardInterrupt):
            try:
                distkv.Node(partitions=1)
            except KeyboardInterrupt:
                print("interrupted")
        with distkv.Node(partitions=1) as node, node.client() as db:
            db.add_user("grace")
    """
    output = succeeded(run(program))
    assert output.startswith("interrupted")
    assert "grace" in output


def test_a_forked_child_logs_only_its_own_records(run: Run) -> None:
    program = """
        warnings.simplefilter("ignore")  # about forking a process with threads
        handler.emit = lambda record: os.write(1, record.getMessage().encode())
        db.add_user("grace")
        if child := os.fork():
            assert os.waitpid(child, 0)[1] == 0
        else:
            distkv.Node(partitions=1).client().add_user("hedy")
    """
    output = succeeded(run(SETUP + program))
    assert output.count("grace") == output.count("hedy") > 0


def test_no_thread_is_visible_while_idle_and_none_outlives_the_last_close(run: Run) -> None:
    program = """
        import os, threading, time, distkv
        for _ in range(2):
            with distkv.Node(partitions=1) as node:
                for thread in threading.enumerate():
                    if thread is not threading.current_thread():
                        thread.join()
            while len(os.listdir("/proc/self/task")) > 1:
                time.sleep(0.01)
        print("end")
    """
    assert succeeded(run(program)) == "end"


def test_the_last_close_delivers_the_records_of_a_worker(run: Run) -> None:
    program = """
        warnings.simplefilter("ignore")  # about forking a process with threads
        if child := os.fork():
            assert os.waitpid(child, 0)[1] == 0
        else:
            for name in ("grace", "hedy"):
                with distkv.Node(partitions=1) as node, node.client() as own:
                    own.add_user(name)
            os._exit(0)  # as multiprocessing does
    """
    output = succeeded(run(SETUP + program))
    assert "grace" in output
    assert "hedy" in output


def test_a_handler_on_a_full_pipe_does_not_block_exit(run: Run) -> None:
    program = """
        import fcntl
        unread, pipe = os.pipe()
        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, 4096)
        logging.getLogger("distkv.audit").handlers = [logging.StreamHandler(open(pipe, "w"))]
        for _ in range(200):
            db.add_user("grace")
        print("end")
    """
    assert succeeded(run(SETUP + program)) == "end"
