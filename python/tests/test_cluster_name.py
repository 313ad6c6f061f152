"""`cluster_name`, and DNS records that lead to another service."""

import distkv
import pytest
from instances import Instances, cluster_of, is_whole, until

MISMATCH = "given=`staging` found=`shop`"


def flags(service: Instances, name: str | None, expect: int = 2) -> list[str]:
    named = [f"--cluster-name={name}"] if name else []
    return [f"--join={service.name}", f"--bootstrap-expect={expect}", "--partitions=auto", *named]


def accepts(address: str, name: str) -> bool:
    try:
        distkv.connect(address, cluster_name=name, timeout=30).close()
    except distkv.WrongClusterError:
        return False
    return True


@pytest.mark.parametrize("name", ["", "..", "a/b", "a b", "-a", "é", "a" * 64])
def test_a_name_must_be_usable_in_a_path(service: Instances, name: str) -> None:
    with pytest.raises(distkv.InvalidArgumentError, match="cluster_name"):
        distkv.Node(cluster_name=name)
    with pytest.raises(distkv.InvalidArgumentError, match="cluster_name"):
        distkv.connect(service.address(0), cluster_name=name)


def test_only_another_name_is_refused(service: Instances) -> None:
    address = service.address(0)
    service.shared(0, cluster_name="shop", join=[], bootstrap_expect=None).put("key", "value")
    for location in (address, service.dir(0)):
        with pytest.raises(distkv.WrongClusterError, match=MISMATCH):
            distkv.connect(f"distkv://{location}?cluster_name=staging")
        for name in ("shop", None):
            with distkv.connect(location, cluster_name=name) as db:
                assert db.get("key") == b"value"
    with pytest.raises(distkv.WrongClusterError, match=MISMATCH):
        distkv.Node(join=address, bootstrap=True, cluster_name="staging", in_memory=True)
    get, env = ["get", "key", "--endpoints", address], service.env | {"DISTKV_CLUSTER_NAME": "staging"}
    assert service.run(*get, env=env).wait() == 1
    assert service.run(*get, "--cluster-name=shop", env=env).wait() == 0


def test_a_deploy_names_a_cluster_and_a_rollback_removes_the_name(service: Instances) -> None:
    nodes, unnamed = service.three(), service.address(0)
    nodes[2].close()
    named = service.node(2, cluster_name="shop")
    until(lambda: not accepts(unnamed, "staging"))
    with pytest.raises(distkv.WrongClusterError, match=MISMATCH):
        service.node(3, join=unnamed, bootstrap_expect=None, cluster_name="staging")
    nodes[1].close()
    with pytest.raises(distkv.WrongClusterError, match="the other members have another cluster_name"):
        service.node(1, join=[], bootstrap_expect=None, cluster_name="shpo")
    assert is_whole(service.node(1).client())
    named.close()
    with pytest.raises(distkv.WrongClusterError, match=MISMATCH):
        distkv.open(service.dir(2), cluster_name="staging")
    with distkv.open(service.dir(2)):
        assert not accepts(service.address(2), "staging")
    assert is_whole(service.node(2).client())
    until(lambda: accepts(unnamed, "staging"))


def test_a_stale_record_of_another_service_fails_nothing(service: Instances) -> None:
    shop = service.three(cluster_name="shop")[0].client()
    service.publish([0, 3, 4])
    nodes = [service.serve(n, *flags(service, "staging")) for n in (3, 4)]
    (cluster,) = {cluster_of(node) for node in nodes}
    nodes[0].terminate()
    nodes[0].wait()
    assert {cluster_of(service.serve(n, *flags(service, "staging"))) for n in (3, 5)} == {cluster}
    client = ["--cluster-name=staging", "--timeout=30", "--endpoints", service.name]
    assert service.run("put", "own", "value", *client).wait() == 0
    assert service.run("health", "--wait=60", *client).wait() == 0
    with distkv.connect([service.address(0), service.address(3)], cluster_name="staging", timeout=30) as db:
        assert dict(db.scan()) == {b"own": b"value"}
    assert len(shop.members()) == 3


def test_a_deploy_with_another_name_creates_no_cluster(service: Instances, capfd: pytest.CaptureFixture[str]) -> None:
    service.three(cluster_name="shop")
    service.publish(range(4))
    assert service.serve(3, *flags(service, "shpo", expect=1), "--start-timeout=2").stdout.readline() == ""
    assert "given=`shpo` found=`shop`" in capfd.readouterr().err


def test_an_unnamed_cluster_is_joined_only_if_the_name_lists_it(service: Instances) -> None:
    shop = service.three()[0].client()
    service.publish([0, 3])
    assert service.serve(3, *flags(service, "staging"), "--start-timeout=2").stdout.readline() == ""
    assert len(shop.members()) == 3
    service.publish([0, 1, 2, 4])
    cluster_of(service.serve(4, *flags(service, "shop")))
    until(lambda: len(shop.members()) == 4)


def test_a_matching_name_is_preferred_to_none() -> None:
    with distkv.Node() as other, distkv.Node(cluster_name="shop", in_memory=True) as shop:
        shop.client().put("key", "value")
        with distkv.Node(join=[other.address, shop.address], cluster_name="shop", in_memory=True) as node:
            assert node.client().get("key") == b"value"
