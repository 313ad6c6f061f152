"""Idle clients cannot use up the descriptors that storage and peers need."""

import contextlib
import os
import resource
import subprocess
import sys

import distkv
import pytest


def test_excess_clients_are_refused_while_writes_and_joins_go_on(tmp_path):
    limited = ["sh", "-c", 'ulimit -Sn 128 && ulimit -Hn 256 && exec "$@"', "sh"]
    serve = [sys.executable, "-m", "distkv", "serve", "--listen=127.0.0.1:0", "--partitions=1"]
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(subprocess.Popen(limited + serve, cwd=tmp_path, stdout=subprocess.PIPE, text=True))
        stack.callback(server.kill)
        address = server.stdout.readline().split("listen=")[1].split()[0]
        assert resource.prlimit(server.pid, resource.RLIMIT_NOFILE) == (256, 256)
        first = stack.enter_context(distkv.connect(address, timeout=30))

        def leak():
            for _ in range(256):
                stack.enter_context(distkv.connect(address, timeout=2))

        with pytest.raises(distkv.OverloadedError, match="too many connections"):
            leak()
        with distkv.Node(tmp_path / "second", join=[address]):
            for number in range(20):
                first.put(str(number), os.urandom(1 << 20))
            assert len(first.members()) == 2


def test_the_library_leaves_the_limit_of_its_host_alone(run, tmp_path):
    program = f"""
        import resource, distkv
        limit = (512, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        resource.setrlimit(resource.RLIMIT_NOFILE, limit)
        with distkv.open({str(tmp_path / "data")!r}):
            print(resource.getrlimit(resource.RLIMIT_NOFILE) == limit)
    """
    assert run(program).stdout == "True\n"
