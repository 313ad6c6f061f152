"""An archive on a store that stalls, throttles or refuses single requests."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest
from instances import Service, until
from proxy import Reply, refusal

# The deadline of a small request, in seconds.
DEADLINE = 10


@pytest.fixture
def service(tmp_path):
    with Service(tmp_path, size=1, serve=True) as service:
        yield service


@pytest.mark.parametrize(
    ("method", "target"), [("PUT", "/parts/"), ("PUT", "/records/"), ("PUT", "/heartbeats/"), ("GET", "list-type=")]
)
def test_a_stop_does_not_wait_for_a_request_without_an_answer(service, method, target):
    stalled, released, heartbeats = [], threading.Event(), []

    def note_heartbeat(request):
        if request.method == "PUT" and "/heartbeats/" in request.path:
            heartbeats.append(time.monotonic())

    def stall_one(request):
        if not stalled and request.method == method and target in request.path:
            stalled.append(request)
            released.wait(60)

    service.proxy.intercept = note_heartbeat
    service.start(archive_interval=3600)
    until(lambda: service.archived_until() > 0)
    with service.connect() as db:
        db.put("order", "paid")
    # Within a second of a heartbeat, a record is not followed by another.
    until(lambda: time.monotonic() - heartbeats[-1] > 2)
    service.proxy.intercept = stall_one
    began = time.monotonic()
    assert service.stop() == [0]
    assert time.monotonic() - began < DEADLINE
    assert stalled
    # The first copy now arrives late.
    released.set()
    assert service.archived_keys() == 1


def test_health_reports_how_far_a_recovery_has_come(service):
    parts, released = [], threading.Event()

    def hold_last_part(request):
        if request.method == "PUT" and "/parts/" in request.path:
            parts.append(request.path)
        elif request.method == "GET" and request.path in parts[-1:]:
            released.wait(60)

    service.proxy.intercept = hold_last_part
    service.start(archive_interval=0.2)
    with service.connect() as db:
        for key in "first", "second":
            service.wait_until_archived()
            db.put(key, "value")
    assert service.stop() == [0]
    service.launch()
    until(lambda: "downloaded: " in service.cli("health", "--endpoints", service.join[0], "--timeout=1s").stderr)
    released.set()
    service.wait_until_ready()


def test_a_record_is_not_written_again_if_the_request_after_it_fails(service):
    records, refused = [], []

    def refuse_after_record(request):
        if request.method == "PUT" and "/records/" in request.path:
            records.append(request.path)
        elif records and not refused and "list-type=" in request.path and "epochs" in request.path:
            refused.append(request.path)
            return refusal(403, "AccessDenied")
        return None

    service.proxy.intercept = refuse_after_record
    service.start()
    until(lambda: refused)
    service.wait_until_archived()
    assert len(records) == 1


def test_a_throttled_write_is_repeated_once_a_second(service):
    attempts = []

    def throttle(request):
        if request.method != "PUT" or "/marker/" not in request.path:
            return None
        attempts.append(time.monotonic())
        return refusal(429, "SlowDown") if attempts[-1] - attempts[0] < 4 else None

    service.archive += "-new"
    service.proxy.intercept = throttle
    service.create_archive()
    assert attempts[1] - attempts[0] >= 1


def test_processes_do_not_write_each_others_objects(service):
    written = []

    def record(request):
        if request.method == "PUT" and "If-None-Match" not in request.headers:
            written.append(request.path)

    service.archive += "-new"
    service.proxy.intercept = record
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: service.create_archive(), range(4)))
    assert len(set(written)) == 4


def test_a_store_that_ignores_conditions_gets_no_archive(service):
    service.archive += "-new"
    service.proxy.intercept = lambda request: Reply(200, {"ETag": '"1"'}) if request.method == "PUT" else None
    done = service.cli("archive", "create", service.archive, "--cluster-name=shop")
    assert done.returncode == 1
    assert "ignores conditional writes" in done.stderr


def test_a_store_may_refuse_to_read_what_is_absent(service):
    """S3 does so if the credentials cannot list the whole bucket."""
    written = set()

    def hide(request):
        if request.method == "PUT":
            written.add(request.path)
        is_read = request.method in {"GET", "HEAD"} and "list-type=" not in request.path
        return refusal(403, "AccessDenied") if is_read and request.path not in written else None

    service.archive += "-new"
    service.proxy.intercept = hide
    service.create_archive()
    service.start()
    with service.connect() as db:
        db.put("order", "paid")
    assert service.stop() == [0]
    assert service.archived_keys() == 1
    written.clear()
    assert "refuses access" in service.cli("verify", service.archive).stderr


@pytest.mark.parametrize(
    "reply",
    [
        Reply(301, {"x-amz-bucket-region": "eu-west-1"}),
        Reply(400, {"x-amz-bucket-region": "eu-west-1"}),
        Reply(400, {}, b"<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>"),
    ],
)
def test_a_wrong_region_is_named(service, reply):
    service.proxy.intercept = lambda _: reply
    for command in ["verify"], ["archive", "create", "--cluster-name=shop"]:
        error = service.cli(*command, service.archive).stderr
        assert "set AWS_REGION" in error
        assert "eu-west-1" in error


@pytest.mark.parametrize("at_a_time", [False, True])
def test_a_restore_that_retention_overtakes_starts_again_or_says_so(service, at_a_time):
    wanted, deleted = [], threading.Event()

    def hold_first_part(request):
        name = request.path.rpartition("/parts/")[2]
        if request.method == "POST" and wanted and wanted[0].encode() in request.body:
            deleted.set()
        if request.method != "GET" or "/parts/" not in request.path:
            return None
        wanted.append(name)
        return refusal(404, "NoSuchKey") if name == wanted[0] and deleted.wait(60) else None

    service.start(archive_interval=0.2, archive_retention=1)
    with service.connect() as db, ThreadPoolExecutor() as pool:
        db.put("key", "first")
        service.wait_until_archived()
        service.wait_until_archived()
        service.proxy.intercept = hold_first_part
        at = ["--at", datetime.now(UTC).isoformat()] if at_a_time else []
        restore = pool.submit(service.cli, "restore", service.archive, "--data-dir", service.root / "restored", *at)
        until(lambda: wanted)
        # Small increments would not cause the base that replaces the first.
        until(lambda: db.put("key", os.urandom(8192)) and deleted.is_set())
        done = restore.result()
    assert done.returncode == int(at_a_time), done.stderr
    assert ("retention has deleted" in done.stderr) == at_a_time
