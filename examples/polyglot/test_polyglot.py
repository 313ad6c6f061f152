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
def test_a_worker_completes_and_counts_only_jobs_that_it_still_holds(language: str, tmp_path: Path) -> None:
    if language in MISSING:
        pytest.skip(f"{language.lower()}: {MISSING[language]}")
    secret_file = polyglot.new_secret_file(tmp_path)
    with Members(tmp_path) as members:
        worker = members.start(language, polyglot.worker(language, secret_file))
        with pytest.raises(distkv.UnauthenticatedError):
            distkv.connect(worker.address, timeout=30)
        with distkv.connect(polyglot.location(worker, secret_file), timeout=30) as db:
            queue = db.queue("jobs")
            with db.watch(prefix="taken/") as events:
                ids = {f"taken/{n}".encode(): queue.put(str(n)) for n in range(10)}
                # The worker loses the claim of a deleted job, so it must neither complete nor count that.
                while (event := events.next(timeout=60)) and not queue.delete(ids[event.key]):
                    pass
            queue.put("stop")
            said = first_line(worker.process, 60)
            jobs = [name.decode() for _, name in db.scan(prefix="done/")]
        worker.process.communicate(timeout=60)
    assert jobs == [language] * 9
    assert said == f"{language} did 9 jobs"
    assert worker.process.returncode == 0


def test_all_together_do_each_job_once() -> None:
    told = subprocess.run(
        [sys.executable, polyglot.__file__], capture_output=True, text=True, timeout=300, check=False
    )
    assert told.returncode == 0, told.stdout + told.stderr
    for language in polyglot.WORKERS.keys() - MISSING.keys():
        assert f"by {language} " in told.stdout
    if MISSING:
        pytest.skip(f"{min(MISSING).lower()}: the others did, but these were missing: {MISSING}")
    assert "killed" in told.stdout


def test_a_job_that_is_lost_or_done_twice_is_noticed() -> None:
    done = Counter({"Python": 2, "Swift": 1})
    said = {"Python": "Python did 2 jobs"}
    assert polyglot.Result(3, done, said, "Swift", 1.0).good()
    assert not polyglot.Result(4, done, said, "Swift", 1.0).good()
    assert not polyglot.Result(3, done, {"Python": "Python did 3 jobs"}, "Swift", 1.0).good()
