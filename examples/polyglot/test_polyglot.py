"""Each worker alone, and all of them together."""

import subprocess
import sys
from collections import Counter
from pathlib import Path

import distkv
import polyglot
import pytest
from members import Members, first_line

MISSING = polyglot.missing()


@pytest.mark.parametrize("language", polyglot.WORKERS)
def test_a_worker_does_what_is_left_and_counts_what_it_did(language: str, tmp_path: Path) -> None:
    if language in MISSING:
        pytest.skip(f"no {language}: {MISSING[language]}")
    with Members(tmp_path) as members:
        worker = members.start(language, polyglot.worker(language))
        with distkv.connect(worker.address, timeout=30) as db:
            # The holder of this lock stops renewing it, so only the lock's expiry tells the worker to take the job.
            with distkv.connect(worker.address, timeout=30) as crashed:
                lock = crashed.lock("job/left", ttl=5)
                db.put("job/left", "taken by nobody")
            with db.watch(prefix="job/") as events:
                db.put_many({f"job/{n}": "open" for n in range(9)})
                take_over_one_job(language, db, events)
                while any(not state.startswith(b"done") for _, state in db.scan(prefix="job/")):
                    assert events.next(timeout=60)
            assert lock.lost
            db.put("stop", "now")
            said = first_line(worker.process, 60)
            jobs = sorted(state.decode() for _, state in db.scan(prefix="job/"))
        worker.process.communicate(timeout=60)
    assert jobs == sorted(["done by another", *[f"done by {language}"] * 9])
    assert said == f"{language} did 9 jobs"
    assert worker.process.returncode == 0


def take_over_one_job(worker: str, db: distkv.Client, events: distkv.Watch) -> None:
    """Breaks the lock of a job in progress and completes the job, as another worker would after the lock's TTL."""
    while event := events.next(timeout=60):
        if event.value == f"taken by {worker}".encode():
            unchanged = distkv.Check.revision(event.key, event.revision)
            try:
                db.commit([unchanged], [("delete", b"_locks/" + event.key), ("put", event.key, "done by another")])
                return
            except distkv.ConflictError:
                pass  # the worker has completed it
    raise AssertionError(f"{worker} took no job")


def test_all_together_do_each_job_once() -> None:
    told = subprocess.run(
        [sys.executable, polyglot.__file__], capture_output=True, text=True, timeout=300, check=False
    )
    assert told.returncode == 0, told.stdout + told.stderr
    for language in polyglot.WORKERS.keys() - MISSING.keys():
        assert f"by {language} " in told.stdout
    if MISSING:
        pytest.skip(f"the others did, but these were missing: {MISSING}")
    assert "killed" in told.stdout


def test_a_job_that_is_lost_or_done_twice_is_noticed() -> None:
    done = Counter({"Python": 2, "Swift": 1})
    said = {"Python": "Python did 2 jobs"}
    assert polyglot.Result(3, done, said, "Swift", 1.0).good()
    assert not polyglot.Result(4, done, said, "Swift", 1.0).good()
    assert not polyglot.Result(3, done, {"Python": "Python did 3 jobs"}, "Swift", 1.0).good()
