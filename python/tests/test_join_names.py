"""One DNS name in `join` for all nodes."""

import distkv
from instances import DATA, cluster_of, is_whole, until


def test_a_name_forms_a_cluster_when_its_records_come_late_and_finds_it_when_all_change(service):
    service.publish([])
    flags = ["--join", service.name, "--bootstrap-expect=3"]
    nodes = [service.serve(n, *flags) for n in range(3)]
    service.publish(range(3))
    assert len({cluster_of(node) for node in nodes}) == 1
    with distkv.connect(service.address(0), timeout=30) as db:
        db.put_many(DATA)
        until(db.health)
    for node in nodes:
        node.kill()
        node.wait()
    moved = [service.serve(n + 3, *flags, disk=n) for n in range(3)]
    assert len({cluster_of(node) for node in moved}) == 1
    service.publish(range(3, 6))
    with distkv.connect(service.address(3), timeout=30) as db:
        assert is_whole(db)


def test_overlapping_parts_of_the_records_form_no_two_clusters(service):
    parts = [[0, 1, 2]] * 3 + [[2, 3, 4]] * 2
    for n, part in enumerate(parts):
        service.publish(part, f"records {n}")
    nodes = [service.serve(n, "--join", service.name, "--bootstrap-expect=3", records=f"records {n}") for n in range(5)]
    assert len({cluster_of(node) for node in nodes}) == 1


def test_instances_share_a_certificate_for_the_name(service):
    ca, tls = service.root / "ca", service.root / "tls"
    assert service.run("certs", "ca", ca).wait() == 0
    assert service.run("certs", "node", "service.test", "--ca", ca, "--out", tls).wait() == 0
    service.publish(range(3))
    secure = ["--tls-dir", tls, "--tls-server-name=service.test"]
    for n in range(3):
        service.serve(n, "--join", service.name, "--bootstrap-expect=3", "--ephemeral", *secure)
    assert service.run("health", "--wait=60", "--endpoints", service.name, *secure).wait() == 0


def test_a_client_passes_over_an_address_whose_node_does_not_serve(service):
    service.three()[0].leave(timeout=60)
    service.publish(range(3))
    assert service.run("get", "key 1", "--timeout=30", "--endpoints", service.name).stdout.read().strip() == "value"


def test_nodes_that_the_name_does_not_list_yet_create_no_cluster(service):
    service.publish([0])
    nodes = [service.serve(n, "--join", service.name, "--bootstrap-expect=2", "--start-timeout=3") for n in range(3)]
    assert [node.stdout.readline() for node in nodes] == [""] * 3


def test_health_reports_a_second_cluster_behind_the_name(service):
    for n in range(2):
        service.publish([n], f"records {n}")
        cluster_of(service.serve(n, "--join", service.name, "--bootstrap-expect=1", records=f"records {n}"))
    service.publish(range(2), "records 0")
    with distkv.connect(service.address(0)) as db:
        until(lambda: any("another cluster" in problem for problem in db.health().problems))
        # The other node still answers, but its address is no longer this service's.
        service.publish([0], "records 0")
        until(lambda: not any("another cluster" in problem for problem in db.health().problems))


def test_a_few_members_are_found_among_many_stale_records(service):
    db = service.three()[0].client()
    service.publish(range(40))
    assert cluster_of(service.serve(3, "--join", service.name, "--bootstrap-expect=3")) == db.status().cluster
