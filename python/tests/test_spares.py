"""Spares keep no links to each other, and still know and serve the cluster."""

import re
import signal

import distkv
import pytest
from instances import cluster_of, is_whole, replicas, together, until


def incoming(node):
    return int(re.search(r"^distkv_connections (\d+)", node.metrics(), re.MULTILINE)[1])


def states(node):
    return {member.address: member.state for member in node.client().members()}


def serve_spare(service, n):
    process = service.serve(n, "--ephemeral", "--join", service.address(0))
    cluster_of(process)
    return process


@pytest.fixture
def nodes(service):
    storing = service.three(ephemeral=True)
    return storing + together(lambda n: service.node(n, ephemeral=True), range(3, 9))


def test_spares_link_only_to_the_members_that_store_data(nodes):
    # Two nodes have one link, or one in each direction. A full mesh of nine would have at least 36.
    until(lambda: all(incoming(spare) <= 3 for spare in nodes[3:]) and sum(map(incoming, nodes)) <= 2 * 21)
    for spare in nodes[3:]:
        until(lambda spare=spare: list(states(spare).values()) == ["up"] * 9)
        until(lambda spare=spare: not (report := spare.client().health_report()).problems and not report.warnings)
    assert nodes[3].client().ok_to_stop(nodes[4].id)
    with pytest.raises(distkv.InvalidArgumentError, match="the node is up"):
        nodes[3].client().remove(nodes[4].id)


def test_a_client_links_to_few_spares_and_survives_without_them(service, nodes):
    spares = nodes[3:]
    until(lambda: all(incoming(spare) <= 3 for spare in spares))
    before = list(map(incoming, spares))
    with distkv.connect(service.address(0)) as thin:
        # The next reply has a newer epoch, so the client refreshes its routes.
        service.node(9, ephemeral=True)

        def linked():
            thin.put("other", "value")
            return [spare for spare, earlier in zip(spares, before, strict=True) if incoming(spare) > earlier]

        until(lambda: len(linked()) in (2, 3))
        together(distkv.Node.close, nodes[:3] + linked())
        until(lambda: is_whole(thin))


def test_a_spare_learns_that_another_has_died(service, nodes):
    other = serve_spare(service, 9)
    until(lambda: states(nodes[3]).get(service.address(9)) == "up")
    other.kill()
    until(lambda: states(nodes[3]).get(service.address(9)) != "up")


def test_a_paused_spare_rejoins_although_all_that_it_watched_are_gone(service, nodes):
    paused = serve_spare(service, 9)
    paused.send_signal(signal.SIGSTOP)
    together(distkv.Node.close, nodes[:3])
    db = nodes[3].client()
    until(lambda: replicas(db) == [0, 0, 0, 4, 4, 4])
    paused.send_signal(signal.SIGCONT)
    until(lambda: states(nodes[3]).get(service.address(9)) == "up")
    with distkv.connect(service.address(9)) as thin:
        assert until(lambda: is_whole(thin))


def test_the_plan_says_what_is_blocked(service):
    db = service.three()[0].client()
    assert db.plan_scaling().blocked == ()
    db.tune(paused=True)
    service.node(3)
    until(lambda: any("rebalancing is paused" in reason for reason in db.plan_scaling().blocked))
    command = service.run("plan", "--endpoints", service.address(0))
    assert "blocked: rebalancing is paused" in command.stdout.read()
