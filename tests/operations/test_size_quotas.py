"""A size quota counts every key once, refuses every write that adds to it, and lets a prefix shrink."""

import json

import distkv
import pytest
from processes import run, wait_until
from test_incidents import repeating


def test_campaigns_are_refused_and_locks_only_by_a_quota_of_their_own(site):
    db = site.start(1).connect()
    lock, leader = db.lock("billing", ttl=600), db.campaign("primary", "here", ttl=600)
    site.cli("quota", "size", "", "0", "--allow-all")
    with pytest.raises(distkv.TooLargeError, match="size quota") as refusal:
        db.campaign("other", bytes(100_000))
    assert refusal.value.reason == "SizeQuota"
    with db.lock("cleanup"):
        assert db.get("_locks/cleanup") == b""
    site.cli("quota", "size", "_locks/", "0")
    with pytest.raises(distkv.TooLargeError, match="size quota"):
        db.lock("x" * 1000)
    for held in (lock, leader):
        held.renew()
        held.release()
    assert db.count("_") == 0


def test_a_job_changes_its_state_but_its_key_stores_nothing_else(site):
    db = site.start(1).connect()
    job_id, queue = db.enqueue("mail", "hello"), db.queue("mail")
    site.cli("quota", "size", "_queues/", "0")
    state, absent = f"_queues/mail/state/{job_id}", f"_queues/mail/state/{'0' * 32}"
    for key, value in [(state, bytes(100_000)), (absent, "1")]:
        with pytest.raises(distkv.TooLargeError, match="size quota"):
            db.put_many({key: value})
        with pytest.raises(distkv.TooLargeError, match="size quota"):
            db.transact(lambda tx, key=key, value=value: (tx.get(key), tx.put(key, value)))
    queue.claim().retry(delay=0.1)
    queue.claim(max_attempts=2).retry()
    assert queue.requeue(job_id)
    queue.claim().ack()
    assert db.count("_queues/") == 0


def test_the_size_stays_the_same_while_a_node_restarts(site):
    db = site.start(3).connect()
    db.put_many({f"shop/{n:03}": bytes(992) for n in range(100)})
    site.cli("quota", "size", "shop/", "100001")
    *others, restarted = site.nodes

    def sizes():
        command = (restarted.binary, f"--tls-dir={site.root}", "--timeout=60", "quota", "list", "--json")
        answers = (run(*command, f"--endpoints={node.address}") for node in others)
        return {json.loads(answer)["sizes"][0]["used_bytes"] for answer in answers}

    def check():
        assert sizes() == {100_000}
        db.put("shop/000", bytes(992))

    wait_until(lambda: site.metric(restarted, "leaders") > 0 and sizes() == {100_000}, "the measurement")
    with repeating(check):
        restarted.stop()
        restarted.start(restarted.binary, *restarted.flags)
        restarted.wait_ready()
        wait_until(lambda: site.metric(restarted, "leaders") > 0, "leadership to return")
        site.cli("health", "--wait=120")
    check()
