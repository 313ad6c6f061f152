"""Takes the example Deployment through what happens to it in production, while customers write."""

import json
import time
from datetime import UTC, datetime

import pytest
from commands import CommandError, log, wait_until
from customers import request
from shop_service import ARCHIVE, guide


def assert_serves_all_orders(shop, customers, complete_until=float("inf")):
    """Each pod has the orders that were acknowledged up to a Unix time, and serves the example's own route."""
    shop.wait_ready()
    customers.wait_for_orders()
    pods = shop.pods()
    for pod in pods:
        missing = customers.missing_on(pod.address)
        log(f"{pod.name} lacks {len(missing)} acknowledged orders")
        assert {order: when for order, when in missing.items() if when <= complete_until} == {}
    visits = [int(request(pod.address, "GET", "/")) for pod in pods]
    assert visits == list(range(visits[0], visits[0] + len(pods)))
    assert len({pod.machine for pod in pods}) == len(pods)
    shop.distkv(pods[0], "health", "--wait=120")


def roll_out(shop):
    old = {pod.name for pod in shop.pods()}
    began = time.monotonic()
    shop.run(guide("Deploying and scaling"))
    wait_until(lambda: old.isdisjoint(pod.name for pod in shop.pods()), "the old pods to end")
    log(f"the rollout took {time.monotonic() - began:.0f} s")


def scale_to_zero_and_back(shop):
    shop.scale(0)
    wait_until(lambda: not shop.pods(), "the pods on running machines to end")
    shop.scale(3)


def test_rollout(shop, customers):
    shop.deploy()
    customers.wait_for_orders()
    roll_out(shop)
    assert_serves_all_orders(shop, customers)
    assert shop.failed_hooks() == []


def test_rollback(shop):
    shop.deploy()
    pod, *_ = shop.pods()
    shop.distkv(pod, "put", "orders/good", "paid")
    archived = ("exec", pod.name, "--", "distkv", "get", "orders/good", "--from", ARCHIVE)
    wait_until(lambda: shop.namespace.kubectl(*archived), "the archive to have the order")

    roll_out(shop)
    before = datetime.now(UTC).isoformat()
    pod, *_ = shop.pods()
    shop.distkv(pod, "delete", "orders/good")
    shop.distkv(pod, "put", "orders/bad", "paid")
    shop.distkv(pod, "put", "users/ada", "new")

    shop.run(guide("Rolling back a bad release"), BEFORE=before)
    shop.wait_ready()
    for pod in shop.pods():
        assert request(pod.address, "GET", "/orders") == "good\n"
        assert shop.distkv(pod, "get", "users/ada").strip() == "new"


def test_drains_and_crash(cluster, namespace, shop, customers):
    shop.deploy()
    customers.wait_for_orders()
    machines = [pod.machine for pod in shop.pods()]
    # With only three machines, an evicted pod has nowhere to go but beside another.
    [spare] = cluster.workers.keys() - set(machines)
    namespace.kubectl("cordon", spare)
    for machine in machines:
        shop.run(guide("Draining a machine"), MACHINE=machine)
        customers.wait_for_orders()
        assert sorted(pod.machine for pod in shop.pods()) == sorted({*machines, ""} - {machine})
        namespace.kubectl("uncordon", machine)
        shop.wait_ready()
    assert shop.failed_hooks() == []

    cluster.crash(machines[0])
    # The other two have a quorum, before any replacement can run.
    customers.wait_for_orders()
    namespace.kubectl("uncordon", spare)
    assert_serves_all_orders(shop, customers)


def test_scale_to_zero(cluster, namespace, shop, customers):
    shop.deploy()
    customers.wait_for_orders()
    dead, *_ = shop.pods()
    cluster.crash(dead.machine)
    customers.wait_for_orders()
    scale_to_zero_and_back(shop)
    assert_serves_all_orders(shop, customers)
    # Nothing confirms the end of a pod on a dead machine, so `peers` has listed it all the time.
    assert dead.address in namespace.endpoints("shop-peers")


def test_lost_quorum(cluster, shop, customers):
    shop.deploy()
    # This takes longer than an interval of the archive.
    customers.wait_for_orders(400)
    survivor, *lost = shop.pods()
    for pod in lost:
        cluster.crash(pod.machine)
    crashed = time.time()
    cluster.provide_workers(3)
    wait_until(lambda: sum(bool(pod.address) for pod in shop.pods()) == 3, "the replacements to run")
    with pytest.raises(CommandError, match="distkv recover"):
        shop.distkv(survivor, "health")

    recovering = time.time()
    output = shop.run(guide("A lost quorum").replace("--yes", "--yes --json"), POD=survivor.name)
    report, _ = json.JSONDecoder().raw_decode(output)
    complete_until = report["complete_until_ms"] / 1000
    log(f"the state is complete until {crashed - complete_until:.1f} s before the crash: {report}")
    assert report["survivors"] == 1
    # A bound before the first order would promise nothing.
    assert min(customers.acknowledged().values()) < complete_until
    assert_serves_all_orders(shop, customers, complete_until)
    assert survivor.name in [pod.name for pod in shop.pods()]
    assert all(when < recovering for when in customers.missing_on(survivor.address).values())


def test_migration(shop, customers):
    shop.deploy(with_migration=True)
    customers.wait_for_orders()
    roll_out(shop)
    shop.wait_ready()
    scale_to_zero_and_back(shop)
    assert_serves_all_orders(shop, customers)
    # Each of the nine pods has run it on the service's data.
    assert shop.distkv(shop.pods()[0], "get", "migrations").strip() == "9"
