"""A prefix that looks like a glob gets one warning, also in a program that has not set up logging."""

import subprocess
import sys

import pytest

PROGRAM = """
import distkv
with distkv.Node() as node, node.client() as db:
    db.put_many({{"logs/1": "x", "dns/*.org": "x"}})
    db.add_role("app")
    for _ in range(2):
        {call}
"""


@pytest.mark.parametrize(
    ("call", "warnings"),
    [
        ("db.watch(prefix='logs/*').close()", 1),
        ("list(db.scan(prefix='logs/*'))", 1),
        ("db.grant_prefix('app', 'logs/*', 'read')", 1),
        ("db.watch('logs/*').close(); list(db.scan(prefix='dns/*')); db.count(b'\\0*')", 0),
    ],
)
def test_a_glob_warns_once(call, warnings):
    command = [sys.executable, "-c", PROGRAM.format(call=call)]
    stderr = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stderr
    assert stderr.count("not a wildcard") == warnings, stderr
