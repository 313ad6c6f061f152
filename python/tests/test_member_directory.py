"""Opening a member's directory without its settings, or from several processes."""

import shutil
import socket

import distkv
import pytest
from instances import is_whole, together, until


def test_a_plain_open_resumes_the_member_and_refuses_a_copy(service):
    service.three()[0].close()
    copy = shutil.copytree(service.dir(0), service.root / "copy")
    for shared in (False, True):
        with pytest.raises(distkv.InvalidArgumentError, match="is a copy"):
            distkv.open(copy, shared=shared)
        with distkv.open(service.dir(0), shared=shared) as db:
            assert db.status().address == service.address(0)
            assert is_whole(db)
    (copy / "distkv-network.json").unlink()
    with pytest.raises(distkv.InvalidArgumentError, match="belongs to a member"):
        distkv.open(copy)


def test_a_plain_open_keeps_the_leader_zone(service):
    for node in service.three(leader_zone="elsewhere"):
        node.close()
    db, *_ = together(lambda n: service.enter_context(distkv.open(service.dir(n))), range(3))
    until(lambda: any("elsewhere" in warning for warning in db.health_report().warnings))


def test_a_command_gives_the_node_to_the_service(service):
    with distkv.connect(service.dir(0)) as command:
        service.enter_context(distkv.open(service.dir(0), shared=True, listen=service.address(0)))
        until(lambda: command.status().address == service.address(0))


def test_the_status_of_a_shared_store_is_that_of_its_own_node(service):
    db = together(service.shared, range(3))[0]
    until(lambda: all(member.leaders for member in db.members()))
    for n in range(30):
        db.put(str(n), "", timeout=30)
        assert db.status().address == service.address(0)


def test_every_worker_learns_why_the_node_cannot_start(service):
    def worker(_):
        with pytest.raises(distkv.UnavailableError, match="timed out joining"):
            service.shared(0, start_timeout=3)

    together(worker, range(4))


def test_a_command_creates_no_cluster_where_the_service_failed_to_start(service):
    with socket.create_server((service.ip(0), service.port)), pytest.raises(distkv.InvalidArgumentError):
        service.shared(0)
    with pytest.raises(distkv.InvalidArgumentError, match=r"failed to join.*cannot listen"):
        distkv.connect(service.dir(0))
