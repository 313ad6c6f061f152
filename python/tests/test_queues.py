"""What conformance cannot check of queues: the wrapper, blocks, cancellation, forks, Ctrl-C and exit."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from uuid import uuid4

import distkv
import pytest
from conftest import Run, succeeded
from distkv import aio
from instances import until
from test_interrupt import FRAME
from test_processes import QUIET
from test_worker import PROGRAM

WAIT = 60


@pytest.fixture
def queue(db: distkv.Client) -> distkv.Queue:
    return db.queue(uuid4().hex)


def test_a_block_retries_on_an_exception_and_acknowledges_on_success(queue: distkv.Queue) -> None:
    job_id = queue.put("a")
    with pytest.raises(KeyError), queue.claim(WAIT, max_attempts=1):
        raise KeyError
    assert [(it.id, it.value, it.attempts) for it in queue.dead()] == [(job_id, b"a", 1)]
    assert queue.requeue(job_id)
    with queue.claim(WAIT) as job:
        assert not job.lost
    assert queue.stats() == distkv.QueueStats(ready=0, delayed=0, claimed=0, dead=0, oldest_age=0)


def test_a_block_leaves_a_job_that_has_ended(db: distkv.Client, queue: distkv.Queue) -> None:
    for end in (
        distkv.Job.ack,
        lambda job: job.retry(timedelta(hours=1)),
        lambda job: db.transact(lambda tx: tx.ack(job)),
    ):
        queue.put("")
        with queue.claim(WAIT) as job:
            end(job)
    assert queue.stats() == distkv.QueueStats(ready=0, delayed=1, claimed=0, dead=0, oldest_age=0)


def test_a_block_reports_a_lost_claim_unless_it_raises(queue: distkv.Queue) -> None:
    queue.put("")
    with pytest.raises(distkv.ConflictError), queue.claim(WAIT) as job:
        queue.delete(job.id)
    queue.put("")
    with pytest.raises(KeyError), queue.claim(WAIT) as job:
        raise KeyError(queue.delete(job.id))


def test_garbage_collection_retries_a_job(queue: distkv.Queue) -> None:
    queue.put("")
    assert [queue.claim(WAIT, ttl=600, backoff=0).attempts for _ in range(2)] == [1, 2]


@pytest.mark.parametrize("wrong", ["job", "soon", -1])
def test_a_refused_argument_fails_the_transaction(db: distkv.Client, queue: distkv.Queue, wrong: object) -> None:
    def function(tx: distkv.Transaction) -> None:
        tx.enqueue(queue.name, "")
        with suppress(TypeError, ValueError):
            tx.ack(wrong) if wrong == "job" else tx.enqueue(queue.name, "", delay=wrong)

    with pytest.raises(distkv.InvalidArgumentError, match=r"job must be|delay"):
        db.transact(function)
    assert queue.stats().ready == 0


def test_cancellation_loses_no_job(db: distkv.Client) -> None:
    async def work(job: aio.Job) -> None:
        async with job:
            await asyncio.Future()

    async def main() -> None:
        queue = aio.Client(db).queue("cancelled")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(queue.claim(ttl=600), 0.1)
        job_id = await queue.put("a")
        job = await queue.claim(WAIT, max_attempts=1)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(work(job), 0.1)
        assert [(it.id, it.value, it.attempts) for it in await queue.dead()] == [(job_id, b"a", 1)]
        assert (await queue.requeue(job_id), (await queue.stats()).dead) == (True, 0)
        async with await queue.claim(WAIT):
            pass
        assert not await queue.delete(job_id)

    asyncio.run(main())


def test_a_forked_child_does_not_end_its_parents_job(run: Run, node: distkv.Node) -> None:
    program = """
import os, sys
import distkv

queue = distkv.connect(sys.argv[1], timeout=30).queue("forked")
queue.put("parent")
with queue.claim(ttl=600) as job:
    if (child := os.fork()) == 0:
        try:
            job.ack()
        except distkv.ForkedError:
            queue.put(b"child of " + job.value)
        sys.exit(0)  # leaves the with block and runs the exit handlers
    print(os.waitpid(child, 0)[1], queue.stats().claimed)
print(queue.claim(30).value)
"""
    assert succeeded(run(QUIET + program, node.address)).splitlines() == ["0 1", "b'child of parent'"]


@pytest.mark.parametrize(
    ("statement", "attempts"),
    [
        ("signal.signal(signal.SIGTERM, signal.SIG_DFL); job = queue.claim(backoff=0)", 2),
        ("job = queue.claim(); signal.raise_signal(signal.SIGTERM)", 1),
        ("job = queue.claim(backoff=0); 1 / 0", 2),
        ("hold(sys.exit)", 1),
        ("hold(interrupt)", 1),
        ("hold(lambda: 1 / 0)", 2),
        ("hold(lambda: None)", 2),
        ("with db: hold(sys.exit)", 1),
        ("asyncio.run(block(sys.exit))", 1),
        ("asyncio.run(block(interrupt))", 1),
    ],
)
def test_exit_uses_an_attempt_unless_the_program_was_stopped(
    run: Run, node: distkv.Node, queue: distkv.Queue, statement: str, attempts: int
) -> None:
    program = """
def interrupt():
    signal.raise_signal(signal.SIGINT)
def hold(end):
    job = queue.claim(backoff=0)
    end()
async def block(end):
    async with await async_queue.claim():
        asyncio.get_running_loop().call_soon(end)
        await asyncio.Future()
threading.Thread(target=db.queue("unused").claim, daemon=True).start()
"""
    job_id = queue.put("")
    queue.put("")
    done = run(PROGRAM + program + statement, node.address, queue.name.decode())
    assert done.returncode == (1 if "1 / 0" in statement else -2 if "interrupt" in statement else 0), done.stderr
    queue.claim(0).ack()
    with queue.claim(0) as job:
        assert (job.id, job.attempts) == (job_id, attempts)


@pytest.mark.parametrize("error", [SystemExit(1), KeyboardInterrupt(), BaseExceptionGroup("", [SystemExit()])])
def test_a_stop_in_a_block_uses_no_attempt(queue: distkv.Queue, error: BaseException) -> None:
    queue.put("")
    with pytest.raises(type(error)), queue.claim(WAIT, max_attempts=1):
        raise error
    assert queue.claim(0).attempts == 1


def test_any_exception_is_recorded(queue: distkv.Queue) -> None:
    class Unprintable(Exception):
        __str__ = None

    queue.put_many(["", ""])
    with pytest.raises(Unprintable), queue.claim(WAIT, max_attempts=1):
        raise Unprintable
    queue.claim(WAIT, max_attempts=1).fail(OSError("\udcff"))
    assert [job.error for job in queue.dead()] == ["Unprintable", r"OSError: \udcff"]


@pytest.mark.parametrize("turns", range(6))
def test_a_claim_whose_job_is_never_taken_uses_no_attempt(db: distkv.Client, queue: distkv.Queue, turns: int) -> None:
    async def main() -> None:
        claim = asyncio.create_task(aio.Client(db).queue(queue.name).claim(ttl=600))
        await asyncio.sleep(0)
        queue.put("")
        until(lambda: queue.stats().claimed)
        # Each turn of the loop moves the job one step closer to the program.
        for _ in range(turns):
            await asyncio.sleep(0)
        claim.cancel()
        await asyncio.wait([claim])

    asyncio.run(main())
    assert queue.claim(WAIT).attempts == 1


@pytest.mark.parametrize("same_thread", [True, False])
def test_waiting_with_an_unfinished_job_warns(run: Run, same_thread: bool) -> None:
    program = f"""
        import threading, distkv

        queue, jobs = distkv.Node().client().queue("q"), []
        queue.put("")
        first = threading.Thread(target=lambda: jobs.append(queue.claim(ttl=1)))
        first.run() if {same_thread} else (first.start(), first.join())
        queue.claim(2, ttl=1)
    """
    assert ("neither acknowledged" in run(program).stderr) == same_thread


def test_ctrl_c_interrupts_a_claim_and_uses_no_attempt(run: Run) -> None:
    program = """
queue = distkv.Node().client().queue("q")
def blocked():
    queue.claim(ttl=600)
expect_interrupt(blocked)
queue.put("")
print(queue.claim(30).attempts)
"""
    interrupted, attempts = succeeded(run(FRAME + program)).splitlines()
    assert interrupted != "not interrupted"
    assert attempts == "1"
