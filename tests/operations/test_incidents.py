"""Stages the incidents of docs/incidents.md and docs/recovery.md, and resolves each with their commands."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import cycle, pairwise

import distkv
import pytest
from processes import require, run, spawn, wait_until

SLOW_SYNCS = """
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) {
    if (access(SWITCH, F_OK) == 0) usleep(150000);
    return syscall(SYS_fdatasync, fd);
}
"""


def any_report(site, *arguments):
    """A report that may be partial, which its exit status must show."""
    result = site.attempt(*arguments, "--json")
    report = json.loads(result.stdout)
    assert result.returncode == int(report["partial"]), result.stderr
    return report


@contextmanager
def repeating(*calls):
    """Repeats each call on a thread of its own. An exception fails the test."""
    stopped = threading.Event()

    def repeat(call):
        while not stopped.is_set():
            call()

    with ThreadPoolExecutor(len(calls)) as pool:
        running = [pool.submit(repeat, call) for call in calls]
        try:
            yield
        finally:
            stopped.set()
        for future in running:
            future.result()


def first_row(output, heading):
    """The cells of the first row under the table heading that contains this word."""
    return next(row for head, row in pairwise(output.splitlines()) if heading in head.split()).split()


def refuses(call, error):
    try:
        call()
    except error:
        return True
    return False


def test_a_hot_key(site, runbook):
    site.start(3)
    crawler, shop = (site.connect(site.add_user(name)) for name in ("crawler", "shop"))
    steps, reads = runbook("A hot key"), []

    def order():
        shop.put(f"orders/{time.monotonic()}", "new")
        time.sleep(0.2)

    with repeating(lambda: reads.append(len(crawler.get_many(["config/flags"] * 50))), order):
        wait_until(lambda: reads, "the first read")
        top = steps.step("top")
        user, client = first_row(top, "USER")[-1], first_row(top, "CLIENT")[2]
        assert (user, first_row(top, "KEY")[-1]) == ("crawler", "config/flags")
        assert client == f"{os.getpid()}@{socket.gethostname()}"
        assert first_row(steps.step("clients"), "CLIENT")[:2] == [client, "crawler"]

        steps.step("quota")
        began, before = time.monotonic(), len(reads)
        assert "shop" in steps.step("top")
        # One node leads the key, unless leadership moves. Each allows a second's burst and one request beyond it.
        assert 50 * (len(reads) - before - 1) <= 3 * (100 * (time.monotonic() - began + 1) + 50)
        assert sum(site.metric(node, "quota_refusals_total") for node in site.nodes) > 0

    impatient = site.connect(site.directory / "crawler")
    with pytest.raises(distkv.OverloadedError, match=r"rate quota.*limit_per_second=`100`"):
        wait_until(lambda: not impatient.get_many(["config/flags"] * 5000, timeout=5), "a refusal")
    impatient.delete("config/flags", timeout=20)
    assert impatient.delete_prefix("orders/", timeout=20) > 0
    steps.step("quota")
    assert impatient.get("config/flags") is None
    site.assert_audited("SetRateQuota", "crawler", "100")


def test_a_rate_quota_spares_renewals_but_no_other_change_of_a_ttl(site):
    db = site.start(1).connect(site.add_user("crawler"))
    revision = db.put("session", "x")
    db.enqueue("mail", "hello")
    with db.lock("billing", ttl=600) as lock, db.lease(600) as lease, db.queue("mail").claim(ttl=600) as job:
        site.cli("quota", "rate", "crawler", "1")
        db.get_many(["session"] * 5000)
        with pytest.raises(distkv.OverloadedError, match="rate quota"):
            db.set_ttl("session", 60, if_revision=revision, timeout=5)
        for held in (lock, lease, job):
            held.renew()


def test_a_prefix_that_fills_the_disk(site, runbook):
    site.start(3)
    db = site.connect(site.add_user("app"))
    db.put_many({f"orders/{n}": "new" for n in range(100)} | {"logs/audit/1": "kept"})
    for part in range(12):
        db.put_many({f"logs/debug/{part}/{n}": os.urandom(100_000) for n in range(20)}, by_partition=True)
    steps = runbook("A prefix fills the disk")

    assert first_row(steps.step("du"), "PREFIX")[-2:] == ["241", "logs/"]
    assert first_row(steps.step("du"), "PREFIX")[-2:] == ["240", "logs/debug/"]
    steps.step("quota", {"10GiB": "1MiB"})
    wait_until(lambda: all(site.metric(node, "size_quotas_reached") for node in site.nodes), "the measurement")
    with pytest.raises(distkv.TooLargeError, match=r"size quota.*prefix=`logs/debug/` limit_bytes=`1048576`"):
        db.put("logs/debug/more", "x")
    with pytest.raises(distkv.TooLargeError):
        db.transact(lambda tx: (tx.put("orders/1", "paid"), tx.put("logs/debug/more", "x")))
    with ThreadPoolExecutor(16) as pool:
        keys = [f"{prefix}{n}" for n in range(200) for prefix in ("logs/debug/", "orders/")]
        refused = pool.map(lambda key: refuses(lambda: db.put(key, "x"), distkv.TooLargeError), keys)
        assert list(refused) == [key.startswith("logs") for key in keys]
    assert "size quota" in site.json("health")["warnings"][0]

    # The values are in files now, as they would be on a full disk.
    site.cli("compact", "--all")
    assert steps.step("delete-prefix") == "240\n"
    assert steps.step("compact").count(" ok\n") == 3
    assert all(node["bytes_after"] < 1 << 20 for node in site.json("compact", "--all")["nodes"])

    def space_is_free():
        with suppress(FileNotFoundError):  # a table was deleted after it was listed
            tables = (node.directory.glob("state/*.sst") for node in site.nodes)
            return all(sum(file.stat().st_size for file in files) < 1 << 20 for files in tables)

    wait_until(space_is_free, "space")
    assert "logs/debug/" in steps.step("quota")
    wait_until(lambda: not refuses(lambda: db.put("logs/debug/more", "x"), distkv.TooLargeError), "writes to resume")
    assert db.get("logs/audit/1") == b"kept"
    site.assert_audited("SetSizeQuota", "logs/debug/")
    site.assert_audited("Compact")


HOLDER = """
import distkv, sys
db = distkv.connect(sys.argv[1], tls_dir=sys.argv[2], timeout=60)
lock = db.lock("billing", ttl=60, label="run 7\\x1b")
print("held", flush=True)
input()
try:
    db.put("invoice", "late", fence=lock)
except distkv.ConflictError:
    print("refused", flush=True)
"""


def test_a_stuck_lock(site, runbook):
    site.start(3)
    tls, steps = site.add_user("app"), runbook("A stuck lock")
    with (
        ThreadPoolExecutor(1) as pool,
        spawn(sys.executable, "-c", HOLDER, site.endpoints, tls, stdout=subprocess.PIPE) as holder,
    ):
        assert holder.stdout.readline() == "held\n"
        waiting = pool.submit(site.connect(tls).lock, "billing", timeout=120)
        wait_until(
            lambda: [lock for lock in site.json("locks")["locks"] if lock["waiters"] and lock["age_ms"] > 1000],
            "a waiter",
        )
        [lock] = site.json("locks", "bill")["locks"]
        assert (lock["pid"], lock["host"], lock["label"]) == (holder.pid, socket.gethostname(), "run 7\x1b")
        assert site.json("locks", "other")["locks"] == []

        name, _, token, process, *_ = first_row(steps.step("locks"), "HOLDER")
        assert (name, process) == ("billing", f"{holder.pid}@{socket.gethostname()}")
        steps.step("break-lock", {"4711": token})
        with waiting.result(120) as held:
            assert "no longer held" in site.attempt("break-lock", "billing", token).stderr
            assert holder.communicate("\n", 120)[0] == "refused\n"
            site.connect(tls).put("invoice", "sent", fence=held)
    site.assert_audited("BreakLock", "billing", token)


def test_a_deleted_prefix(site, runbook, tmp_path):
    site.start(3)
    db, backup = site.connect(), tmp_path / "daily.dkv"
    orders = {f"orders/{n}".encode(): os.urandom(8) for n in range(1500)}
    db.put_many(orders | {b"users/1": b"old"})
    db.put("orders/cart", "full", ttl=3600)
    db.enqueue("mail", "sent")
    site.cli("backup", backup)
    db.delete_prefix("orders/")
    db.put_many({"orders/7": "newer", "orders/new": "newer", "users/1": "newer"})
    steps, file = runbook("Restoring deleted keys"), {"/backups/daily.dkv": backup}

    steps.step("health")
    assert steps.step("restore", file).split()[:2] == ["restored", "1500"]
    assert db.count("orders/") == 2
    assert steps.step("restore", file).split()[:2] == ["restored", "1500"]
    changed = {b"orders/7": b"newer", b"orders/new": b"newer", b"orders/cart": b"full"}
    assert dict(db.scan(prefix="orders/")) == orders | changed
    assert 0 < float(site.cli("ttl", "orders/cart")) <= 3600
    assert db.get("users/1") == b"newer"
    site.assert_audited("RestorePrefix", "orders/", "dry_run: false")

    everything = site.json("restore", backup, "--prefix=", "--allow-all")
    assert everything == {"restored": 0, "overwritten": 0, "kept": 1502, "deleted": 0, "skipped": 2}
    assert site.json("restore", backup, "--prefix=users/", "--overwrite")["overwritten"] == 1
    assert db.get("users/1") == b"old"
    db.delete_prefix("orders/")
    backup.write_bytes(backup.read_bytes()[:-5])
    assert "Corruption" in site.attempt("restore", backup, "--prefix=orders/").stderr
    assert db.count("orders/") == 0


def test_going_back_to_an_earlier_state(site, runbook, tmp_path):
    site.start(3)
    db, backup = site.connect(), tmp_path / "daily.dkv"
    orders = {f"orders/{n}".encode(): b"good" for n in range(1500)}
    db.put_many(orders)
    site.cli("backup", backup)
    db.put_many({"orders/7": "bad", "orders/new": "bad", "users/1": "newer"})
    steps, file = runbook("Undoing a bad release"), {"/backups/daily.dkv": backup}

    assert steps.step("scan", file).count("good") == 5
    steps.step("restore", file)
    assert db.get("orders/7") == b"bad"
    steps.step("restore", file)
    assert dict(db.scan()) == orders | {b"users/1": b"newer"}
    db.put("orders/new", "writes go on")


def test_a_queue_over_its_quota_can_be_drained(site):
    db = site.start(1).connect()
    db.enqueue("mail", "hello")
    site.cli("quota", "size", "_queues/", "0")
    with pytest.raises(distkv.TooLargeError):
        db.enqueue("mail", "more")
    db.queue("mail").claim().retry()
    db.queue("mail").claim().ack()
    assert db.count("_queues/") == 0


def test_leaked_leases(site, runbook):
    site.start(2)
    leaking, other = (site.connect(site.add_user(name)) for name in ("crawler", "shop"))
    # Rows are sorted by remaining time, which each partition measures separately. The longer TTL is always first.
    leases = [site.enter_context(leaking.lease(ttl, manual_renewal=True)) for ttl in [1800] * 299 + [3600]]
    leaking.put_many({"workers/a": "", "workers/b": ""}, lease=leases[-1], by_partition=True)
    kept, steps = site.enter_context(other.lease(600)), runbook("Leaked leases")
    other.put("shops/a", "", lease=kept)

    lease, owner, *_, keys, example = first_row(steps.step("leases"), "OWNER")
    assert (owner, keys, example[:8]) == ("crawler", "2", "workers/")
    assert site.cli("revoke-leases", lease) == "1\n"
    assert "NotFound" in site.attempt("revoke-leases", lease).stderr
    assert steps.step("revoke-leases") == "299\n"
    assert [(it["owner"], it["example_key"]) for it in site.json("leases")["leases"]] == [("shop", "shops/a")]
    assert [key for key, _ in other.scan()] == [b"shops/a"]
    site.assert_audited("RevokeLeases", lease)


def test_reports_are_complete_during_leadership_transfers(site):
    db = site.start(3).connect()
    db.put_many({f"workers/{n}": "" for n in range(40)}, lease=site.enter_context(db.lease(3600)), by_partition=True)
    targets, transfers, complete = cycle(member.id for member in db.members()), [], []

    def transfer():
        # The balancer may move the leadership at the same time.
        with suppress(distkv.TimeoutError, distkv.UnavailableError):
            transfers.append(db.transfer(len(transfers) % 4, next(targets), timeout=5))

    def check_a_report():
        began, report = time.monotonic(), any_report(site, "leases")
        if report["partial"]:
            assert time.monotonic() - began > 2, "the node did not wait for the new leader"
        else:
            assert [lease["keys"] for lease in report["leases"]] == [40]
            complete.append(report)
        return len(complete) >= 20 and len(transfers) >= 12

    with repeating(transfer):
        wait_until(check_a_report, "reports and transfers")


def test_a_new_leader_reports_only_after_it_has_applied_the_log(site):
    require("cc")
    library, switch = site.directory / "slow_syncs.so", site.directory / "slow"
    run("cc", "-xc", "-shared", "-fPIC", f'-DSWITCH="{switch}"', "-o", library, "-", stdin=SLOW_SYNCS)
    for _ in range(3):
        site.add_node(env={"LD_PRELOAD": str(library)})
    site.cli("health", "--wait=120")
    db = site.connect()
    lease = site.enter_context(db.lease(3600))
    partitions, targets = cycle(range(4)), cycle(member.id for member in db.members())
    written, complete = [], []
    # A slow sync prolongs the time from an election to the first entry that the new leader applies.
    switch.touch()

    def write_and_transfer():
        pairs = {f"workers/{len(written) + n}": "" for n in range(8)}
        db.put_many(pairs, lease=lease, by_partition=True)
        written.extend(pairs)
        with suppress(distkv.TimeoutError, distkv.UnavailableError):
            db.transfer(next(partitions), next(targets), timeout=5)

    def check_a_report():
        acknowledged, report = len(written), any_report(site, "leases")
        if not report["partial"]:
            assert report["leases"][0]["keys"] >= acknowledged
            complete.append(report)
        return len(complete) >= 20 and acknowledged >= 200

    with repeating(write_and_transfer):
        wait_until(check_a_report, "reports and transfers")


def test_disconnecting_closes_only_that_client(site):
    site.start(2)
    clients = [site.connect(site.add_user(name)) for name in ("crawler", "shop")]

    def addresses(user):
        return {it["address"] for it in site.json("clients")["connections"] if it["user"] == user}

    for client in clients:
        client.put_many({str(n): "" for n in range(50)}, by_partition=True)
    closed, others = addresses("crawler").pop(), addresses("shop")
    assert site.json("disconnect", closed)["disconnected"] == 1
    wait_until(lambda: closed not in addresses("crawler"), "the connection to close")
    assert others <= addresses("shop")
    assert clients[0].count("") == 50
    assert "NotFound" in site.attempt("disconnect", "1@nowhere").stderr
    site.assert_audited("Disconnect", closed)


def test_reports_are_partial_while_nodes_are_down_and_quotas_survive(site):
    site.start(3)
    site.cli("put", "a/1", "x")
    site.cli("quota", "size", "full/", "0")
    reports = [["du"], ["top", "--for=0.1"], ["clients"], ["leases"], ["locks"]]
    for report in reports:
        wait_until(lambda report=report: not any_report(site, *report)["partial"], "a complete report")
    ids = {member["address"]: member["id"] for member in site.json("members")}
    for down in (1, 2):
        site.nodes[-down].stop(signal.SIGKILL)
        missing = sorted(ids[node.address] for node in site.nodes[-down:])
        for report in reports:
            assert [any_report(site, *report)[field] for field in ("partial", "missing_nodes")] == [True, missing]
        assert "partial result" in site.attempt("du").stderr
    assert site.attempt("compact", missing[0]).returncode == 1

    site.nodes[0].stop(signal.SIGKILL)
    for node in site.nodes:
        node.start(node.binary, *node.flags)
    for node in site.nodes:
        node.wait_ready()
    site.cli("health", "--wait=120")
    assert "size quota" in site.attempt("put", "full/1", "x").stderr


def test_a_slow_request_names_its_user_its_client_and_what_it_waited_for(site):
    site.start(2)
    db = site.connect(site.add_user("shop"))
    nodes = cycle(site.nodes)

    def is_logged():
        return any("log_ms" in line for line in site.logged("slow request"))

    def pause_a_node():
        """Only a put that the other node has accepted as leader waits for the log, so this may take several turns."""
        db.put_many({f"key{n}": "x" for n in range(8)}, by_partition=True)
        process, end = next(nodes).process, time.monotonic() + 10
        with repeating(*(lambda n=n: db.put(f"key{n}", "x") for n in range(8))):
            process.send_signal(signal.SIGSTOP)
            try:
                wait_until(lambda: is_logged() or time.monotonic() > end, "the end of the pause")
            finally:
                process.send_signal(signal.SIGCONT)
        return is_logged()

    wait_until(pause_a_node, "a slow request")
    line = next(line for line in site.logged("slow request") if "log_ms" in line)
    assert '"shop"' in line
    assert f"{os.getpid()}@" in line
