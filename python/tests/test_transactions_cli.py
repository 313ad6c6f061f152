"""The commands `commit`, `increment`, `count` and `delete-prefix`."""

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator

import distkv
import pytest


@pytest.fixture
def db() -> Iterator[distkv.Client]:
    with distkv.Node(partitions=4) as node, node.client() as client:
        yield client


def cli(db: distkv.Client, line: str, *, status: int = 0, stdin: bytes = b"") -> str:
    """Checks the exit status; returns stdout on success and stderr on failure."""
    command, *arguments = shlex.split(line)
    done = subprocess.run(
        [sys.executable, "-m", "distkv", command, f"--endpoints={db.status().address}", "--timeout=30", *arguments],
        env={name: value for name, value in os.environ.items() if not name.startswith("DISTKV_")},
        input=stdin,
        capture_output=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == status, done.stderr
    assert not (done.stdout if status else done.stderr)
    return (done.stderr if status else done.stdout).decode()


def test_commit_keeps_the_order_of_writes(db: distkv.Client) -> None:
    lines = cli(db, "commit --delete a --put a 1 --put b 2 --if-absent a --delete b --put c 3").splitlines()
    assert list(db.scan()) == [(b"a", b"1"), (b"c", b"3")]
    assert (len(lines), lines[0], lines[3]) == (5, "absent", "deleted")
    results = json.loads(cli(db, f"commit --json --if-revision c {lines[4]} --delete c --put a 2"))
    entry = db.get_entry("a")
    assert entry is not None
    assert results == [{"existed": True}, {"revision": entry.revision}]


def test_commit_takes_any_bytes(db: distkv.Client) -> None:
    invalid = os.fsdecode(b"\xff")
    cli(db, f"commit --put -k -5 --put a '' --put b - --put c --other --put {invalid} {invalid}", stdin=b"\0\n")
    assert dict(db.scan()) == {b"-k": b"-5", b"a": b"", b"b": b"\0\n", b"c": b"--other", b"\xff": b"\xff"}


@pytest.mark.parametrize(
    "check",
    ["--if-absent 'p/1'", "--if-revision 'p/1' '99'", "--if-empty-prefix 'p/'", "--if-empty-range 'p' ''"],
)
def test_commit_names_the_failed_check(db: distkv.Client, check: str) -> None:
    db.put("p/1", "1")
    error = cli(db, f"commit --if-empty-range a p/1 {check} --if-absent a --put a 1", status=1)
    assert error.startswith("error: Conflict: ")
    assert f"failed=`{check}`" in error
    assert "a" not in db


@pytest.mark.parametrize(
    "flags", ["", "--put a", "--put a --json", "--if-revision a x --put a 1", "--put a - --put b -", "--put a 1 2"]
)
def test_commit_usage_errors(db: distkv.Client, flags: str) -> None:
    assert cli(db, f"commit {flags}", status=2).startswith("error: ")
    assert db.count() == 0


def test_increment(db: distkv.Client) -> None:
    assert cli(db, "increment n") == "1\n"
    assert cli(db, "increment n -5") == "-4\n"
    assert json.loads(cli(db, "increment n 10 --json")) == {"value": 6}
    db.put("n", "text")
    assert "not a decimal integer" in cli(db, "increment n", status=1)
    cli(db, "increment n 1.5", status=2)


def test_count_and_delete_prefix(db: distkv.Client) -> None:
    db.put_many({"a": "", "b/1": "", "b/2": ""})
    assert cli(db, "count") == "3\n"
    assert json.loads(cli(db, "count b/ --json --consistency=lease")) == {"count": 2}
    assert "--allow-all" in cli(db, "delete-prefix ''", status=1)
    cli(db, "delete-prefix --allow-all", status=2)
    assert cli(db, "delete-prefix b/ --yes") == "2\n"
    assert json.loads(cli(db, "delete-prefix '' --allow-all --json --yes")) == {"deleted": 1}
    assert list(db) == []
