"""An archive's life on MinIO with the manual's policy, and on Azurite."""

import os
from datetime import UTC, datetime

import pytest
from instances import Service, until
from stores import azurite, documented_policy, minio, without_action


@pytest.fixture(params=["minio", "azurite"])
def service(request, tmp_path):
    if request.param == "minio":
        store, archive = minio(tmp_path / "store", documented_policy()), "s3://bucket/shop"
    else:
        store, archive = azurite(tmp_path / "store"), "az://bucket/shop"
    with store as environment, Service(tmp_path, size=1, serve=True, archive=archive) as service:
        service.environment = environment
        yield service


def test_a_service_returns_with_its_data_and_deletes_old_states(service):
    service.launch()
    assert service.processes[0].wait(60) != 0
    assert "distkv archive create" in service.log()
    service.lose([0])
    for _ in range(2):
        assert service.create_archive().stderr == ""
    assert "another name" in service.cli("archive", "create", service.archive, "--cluster-name=mail").stderr

    data = {f"order/{n}".encode(): os.urandom(100) for n in range(100)}
    service.start()
    with service.connect() as db:
        db.put_many(data)
    assert service.stop() == [0]
    stopped = datetime.now(UTC).isoformat()
    assert service.archived_keys() == len(data)

    service.start(archive_interval=0.5, archive_retention=2)
    with service.connect() as db:
        assert dict(db.scan()) == data
        restore = ["restore", service.archive, "--prefix=order/", "--endpoints", service.join[0]]
        until(lambda: "no state that old" in service.cli(*restore, "--at", stopped).stderr)
        db.delete("order/7")
        assert db.health()
        db.put("last", "write")
    assert service.stop() == [0]
    assert service.archived_keys() == len(data)
    assert "refuses" not in service.log()


def test_credentials_that_may_not_delete_are_reported(tmp_path):
    policy = without_action(documented_policy(), "s3:DeleteObject")
    with (
        minio(tmp_path / "store", policy) as environment,
        Service(tmp_path, size=1, serve=True, archive="s3://bucket/shop") as service,
    ):
        service.environment = environment
        assert "refuses deletes" in service.create_archive().stderr
        assert "refuses access" in service.cli("archive", "create", "s3://bucket/mail", "--cluster-name=mail").stderr
        service.start(archive_retention=2)
        with service.connect() as db:
            until(lambda: any("refuses deletes" in problem for problem in db.health().problems), 60)
