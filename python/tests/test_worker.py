"""What conformance cannot check of the worker: threads, tasks, wrong handlers, signals, forks and exit."""

import asyncio
import sys
import threading
import time
from concurrent.futures import Future
from uuid import uuid4

import distkv
import pytest
from conftest import succeeded
from distkv import aio
from instances import until
from test_processes import QUIET

WAIT = 60
EMPTY = distkv.QueueStats(ready=0, delayed=0, claimed=0, dead=0, oldest_age=0)
PROGRAM = """
import asyncio, os, signal, sys, threading, time
import distkv

signal.signal(signal.SIGINT, signal.default_int_handler)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
db = distkv.connect(sys.argv[1], timeout=30)
queue, async_queue = db.queue(sys.argv[2]), distkv.aio.Client(db).queue(sys.argv[2])
"""


@pytest.fixture
def queue(db):
    return db.queue(uuid4().hex)


@pytest.fixture
def stop():
    return threading.Event()


@pytest.fixture(params=["blocking", "asyncio"])
def work(request, db, queue):
    if request.param == "blocking":
        return queue.work
    return lambda handler, **options: asyncio.run(aio.Client(db).queue(queue.name).work(handler, **options))


@pytest.fixture
def run_with_job(run, node, queue):
    queue.put("")
    return lambda program: run(QUIET + PROGRAM + program, node.address, queue.name.decode())


def test_handlers_run_at_once_and_leave_no_thread(queue, stop):
    barrier = threading.Barrier(8, stop.set, WAIT)
    queue.put_many(str(n) for n in range(8))
    queue.work(lambda job: barrier.wait(), concurrency=8, stop=stop)
    assert queue.stats() == EMPTY
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("distkv-worker")]


def test_each_queue_has_its_handler_and_no_task_is_left(db):
    async def main():
        client, stop, barrier, seen = aio.Client(db), asyncio.Event(), asyncio.Barrier(3), []

        async def handle(name, job):
            seen.append((name, job.value))
            await barrier.wait()
            stop.set()

        mail, sms = client.queue("mail"), client.queue("sms")
        await mail.put_many(["a", "b"])
        assert await sms.put_once("c", "key", window="1m") == await sms.put_once("d", "key")
        handlers = {"mail": lambda job: handle("mail", job), b"sms": lambda job: handle("sms", job)}
        await client.work(handlers, concurrency=3, stop=stop)
        assert sorted(seen) == [("mail", b"a"), ("mail", b"b"), ("sms", b"c")]
        assert (await mail.stats(), await sms.requeue_all(), len(asyncio.all_tasks())) == (EMPTY, 0, 1)

    asyncio.run(main())


@pytest.mark.parametrize("kind", [OSError, asyncio.CancelledError, distkv.ClosedError, StopIteration])
def test_an_exception_is_logged_retried_and_recorded(work, queue, stop, caplog, kind):
    def handle(job):
        if job.attempts == 2:
            stop.set()
        raise kind("down")

    queue.put("")
    work(handle, max_attempts=2, backoff="1ms", stop=stop)
    assert [(job.attempts, job.error) for job in queue.dead()] == [(2, f"{kind.__name__}: down")]
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [kind] * 2
    assert queue.requeue_all() == 1


def test_failures_are_visible_without_log_handlers(run_with_job):
    done = run_with_job(
        "stop = threading.Event(); queue.work(lambda _: stop.set() or 1 / 0, max_attempts=1, stop=stop)"
    )
    assert all(text in done.stderr for text in ("Traceback", "ZeroDivisionError", "dead-letter")), done.stderr


def test_a_returned_future_is_a_failure(work, queue, stop):
    queue.put("")
    work(lambda job: stop.set() or Future(), max_attempts=1, stop=stop)
    assert "future" in queue.dead()[0].error


def test_sys_exit_in_a_handler_is_a_failure(work, queue, stop):
    queue.put("")
    work(lambda job: stop.set() or sys.exit(2), max_attempts=1, stop=stop)
    assert queue.dead()[0].error == "SystemExit: 2"


async def coroutine(job):
    pass


def generator(job):
    yield


async def async_generator(job):
    yield


@pytest.mark.parametrize("handler", [coroutine, generator, async_generator, None])
def test_a_handler_that_would_not_run_acknowledges_nothing(queue, stop, handler):
    queue.put("")
    with pytest.raises(TypeError, match="handler"):
        queue.work(handler)
    queue.work(lambda job: stop.set() or handler(job), max_attempts=1, stop=stop)
    assert queue.dead()[0].error.startswith("TypeError")


@pytest.mark.parametrize(
    ("name", "value"),
    [("concurrency", 0), ("concurrency", "8"), ("time_limit", None), ("backoff", -1), ("stop", True), ("threads", 2)],
)
def test_a_wrong_option_is_named(work, name, value):
    with pytest.raises((TypeError, distkv.InvalidArgumentError), match=name):
        work(print, **{name: value})


def test_work_returns_while_a_handler_hangs(queue, stop):
    end = threading.Event()
    queue.put("")
    queue.work(lambda job: stop.set() or end.wait(), stop_timeout=0, stop=stop)
    end.set()
    assert queue.claim(0).attempts == 1


def test_closing_the_client_ends_work(work, db, queue):
    queue.put("")
    with pytest.raises((distkv.ClosedError, distkv.CancelledError)):
        work(lambda job: db.close(), concurrency=2)


@pytest.mark.parametrize("ending", ["cancel", "end of the loop", "time limit"])
def test_only_the_time_limit_cancels_a_handler_as_a_failure(db, queue, stop, ending):
    limited, cancelled = ending == "time limit", []

    async def main():
        started = asyncio.Event()

        async def handle(job):
            started.set()
            try:
                await asyncio.Future()
            finally:
                cancelled.append(job.id)
                stop.set()

        options = {"max_attempts": 1, "time_limit": 0.3 if limited else 600, "stop_timeout": 600, "stop": stop}
        task = asyncio.create_task(aio.Client(db).queue(queue.name).work(handle, **options))
        await started.wait()
        if ending == "cancel":
            task.cancel()
        if ending != "end of the loop":
            await asyncio.wait([task], timeout=WAIT)
            assert cancelled and task.cancelled() != limited

    job_id = queue.put("")
    asyncio.run(main())
    assert cancelled == [job_id]
    assert "time limit" in queue.dead()[0].error if limited else queue.claim(0).attempts == 1


@pytest.mark.parametrize(
    ("call", "name"),
    [
        ("queue.work(lambda job: kill() or time.sleep(0.3))", "SIGTERM"),
        ("queue.work(lambda job: kill() or time.sleep(0.3))", "SIGINT"),
        ("asyncio.run(async_queue.work(lambda job: kill() or asyncio.sleep(0.3)))", "SIGINT"),
    ],
)
def test_a_signal_lets_handlers_finish_and_is_raised_again(run_with_job, queue, call, name):
    program = f"""
kill = lambda: os.kill(os.getpid(), signal.{name})
try:
    {call}
except BaseException as error:
    print(type(error).__name__)
"""
    assert succeeded(run_with_job(program)) == {"SIGTERM": "SystemExit", "SIGINT": "KeyboardInterrupt"}[name]
    assert queue.stats() == EMPTY


ENDINGS = {
    "second signal": """
def handle(job):
    while not job.wait_lost(0.5):
        os.kill(os.getpid(), signal.SIGTERM)
queue.work(handle, stop_timeout=600)
""",
    "daemon thread": """
started = threading.Event()
def handle(job):
    while True:
        started.set(), db.get("key")
threading.Thread(target=lambda: queue.work(handle, concurrency=4, stop_timeout=600), daemon=True).start()
started.wait()
""",
    "signal in a task": "asyncio.run(async_queue.work(lambda job: signal.raise_signal(signal.SIGTERM)))",
    "signal in the loop": """
async def handle(job):
    asyncio.get_running_loop().call_soon(signal.raise_signal, signal.SIGTERM)
    await asyncio.Future()
asyncio.run(async_queue.work(handle, stop_timeout=600))
""",
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_exit_releases_the_job_of_a_running_handler(run_with_job, queue, ending):
    done = run_with_job(ENDINGS[ending])
    assert (done.returncode, "Traceback" in done.stderr) == (0, False), done.stderr
    assert queue.claim(0).attempts == 1


@pytest.mark.parametrize("ending", ["return", "sys.exit()"])
def test_a_child_forked_by_a_handler_does_not_end_the_job(run_with_job, queue, ending):
    program = f"""
stop = threading.Event()
def handle(job):
    if (child := os.fork()) == 0:
        {ending}
    print(os.waitpid(child, 0)[1], queue.stats().claimed)
    stop.set()
queue.work(handle, concurrency=2, stop=stop)
"""
    assert succeeded(run_with_job(program)) == "0 1"
    assert queue.stats() == EMPTY


def test_handlers_that_block_all_slots_are_reported(queue, stop, caplog):
    def hang(job):
        deadline = time.monotonic() + WAIT
        while "runs no jobs" not in caplog.text and time.monotonic() < deadline:
            time.sleep(0.05)
        stop.set()

    queue.put("")
    queue.work(hang, time_limit=0.5, stop=stop)
    assert "runs no jobs" in caplog.text


def test_a_job_that_ends_its_process_takes_no_other_with_it(run, node, queue):
    program = """
stop = threading.Event()
def handle(job):
    if job.value == b"poison":
        os._exit(3)
    time.sleep(0.3)
def stop_when_done():
    while (stats := queue.stats()).ready + stats.delayed + stats.claimed:
        time.sleep(0.05)
    stop.set()
threading.Thread(target=stop_when_done, daemon=True).start()
queue.work(handle, concurrency=4, max_attempts=3, backoff=0, ttl=2, stop=stop)
"""
    queue.put_many(["healthy", "poison", "healthy", "healthy"])
    codes = [run(QUIET + PROGRAM + program, node.address, queue.name.decode()).returncode for _ in range(4)]
    assert codes == [3, 3, 3, 0]
    assert [(job.value, "claim expired" in job.error) for job in queue.dead()] == [(b"poison", True)]


def test_a_handler_that_completes_after_its_time_limit_runs_once(work, queue, stop, caplog):
    def overrun(job):
        until(lambda: "ignores its time limit" in caplog.text)
        stop.set()

    queue.put("")
    queue.claim().retry(0)
    work(overrun, time_limit=0.05, stop=stop)
    assert queue.stats() == EMPTY
