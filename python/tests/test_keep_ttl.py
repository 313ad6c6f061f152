"""What the conformance scripts cannot check of `keep_ttl`: the warning, and Python's own forms of the arguments."""

import subprocess
import sys

import distkv
import pytest

PROGRAM = """
import distkv
with distkv.Node() as node, node.client() as db:
    for _ in range(2):
        db.put("n", "1", ttl=600)
        {call}
"""


@pytest.mark.parametrize(
    ("call", "warnings"),
    [
        ("db.increment('n')", 1),
        ("db.update('n', lambda old: old)", 1),
        ("db.increment('n', keep_ttl=False)", 0),
        ("db.update('n', lambda old: old, keep_ttl=True)", 0),
        ("db.put('n', '2'); db.increment('n')", 0),
    ],
)
def test_removing_a_ttl_by_default_warns_once_without_logging_setup(call, warnings):
    command = [sys.executable, "-c", PROGRAM.format(call=call)]
    stderr = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stderr
    assert stderr.count("removed the ttl") == warnings, stderr


def test_the_mapping_form_of_update_refuses_the_option_but_not_the_key():
    with distkv.Node() as node, node.client() as db:
        with pytest.raises(TypeError, match="option of put"):
            db.update({"a": "1"}, keep_ttl=True)
        db.update(keep_ttl="yes")
        assert dict(db) == {b"keep_ttl": b"yes"}
