"""TLS, users, roles and tokens, and which OS users a node without TLS serves."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import distkv
import pytest
from conftest import Run, succeeded
from distkv import aio


@pytest.fixture(scope="module")
def certs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("certs")
    clients = [f"client {user} --ca ca --out {user}" for user in ("root", "ada")]
    for arguments in ["ca ca", "node 127.0.0.1 --ca ca --out node", *clients]:
        command = [sys.executable, "-m", "distkv", "certs", *arguments.split()]
        subprocess.run(command, cwd=directory, check=True, timeout=60)
    return directory


@pytest.fixture
def address(certs: Path) -> Iterator[str]:
    with distkv.Node(partitions=1, tls_dir=certs / "node") as node:
        yield node.address


def test_grants_and_revocations_apply_to_open_connections(certs: Path, address: str) -> None:
    with distkv.connect(address, tls_dir=certs / "root", timeout=30) as root:
        root.add_user("ada")
        root.add_role("app")
        root.grant_role("ada", "app")
        root.grant_prefix("app", "app/", "readwrite")
        token = root.create_token("ada")
        with (
            distkv.connect(address, tls_dir=certs / "ada", timeout=30) as by_certificate,
            distkv.connect(address, tls_ca=certs / "ca/ca.crt", token=token, timeout=30) as by_token,
        ):
            for client in (by_certificate, by_token):
                client["app/key"] = "value"
                assert client["app/key"] == b"value"
                assert token not in repr(client)
                with pytest.raises(distkv.PermissionDeniedError):
                    client.get("other")
                with pytest.raises(distkv.PermissionDeniedError):
                    client.grant_role("ada", "admin")
            (ada,) = (user for user in root.access_list().users if user.name == "ada")
            root.revoke_token(ada.tokens[0])
            with pytest.raises(distkv.UnauthenticatedError):
                by_token.get("app/key")
            root.revoke_prefix("app", "app/")
            with pytest.raises(distkv.PermissionDeniedError):
                by_certificate.get("app/key")


def test_administration_with_asyncio(certs: Path, address: str) -> None:
    async def main() -> None:
        async with aio.connect(address, tls_dir=certs / "root", timeout=30) as root:
            before = await root.access_list()
            await root.add_user("ada")
            await root.add_role("app")
            await root.grant_role("ada", "app")
            await root.grant_prefix("app", b"\xff\0", "read")
            await root.revoke_token(await root.create_token("ada"))
            listed = await root.access_list()
            grant = distkv.Grant(prefix=b"\xff\0", permission="read")
            assert distkv.UserInfo(name="ada", roles=("app",), tokens=()) in listed.users
            assert distkv.RoleInfo(name="app", grants=(grant,)) in listed.roles
            await root.revoke_prefix("app", grant.prefix)
            await root.revoke_role("ada", "app")
            await root.remove_role("app")
            await root.remove_user("ada")
            assert await root.access_list() == before

    asyncio.run(main())


def test_a_client_without_credentials_is_refused(certs: Path, address: str) -> None:
    with pytest.raises(distkv.UnauthenticatedError), distkv.connect(address, tls_ca=certs / "ca/ca.crt") as client:
        client.get("key")


def test_bad_arguments_name_the_remedy(node: distkv.Node, db: distkv.Client) -> None:
    with pytest.raises(distkv.InvalidArgumentError, match="read, write or readwrite"):
        db.grant_prefix("app", "", "all")  # type: ignore[arg-type]
    with pytest.raises(distkv.InvalidArgumentError, match="set tls_ca") as caught:
        distkv.connect(node.address, token="dkv_id_secret")
    assert "dkv_id_secret" not in str(caught.value)


READ_AS_USER = """
    import os, sys, distkv
    os.setuid(int(sys.argv[2]))
    try:
        with distkv.connect(sys.argv[1], timeout=30) as db:
            print(db.get("key"))
    except distkv.Error as error:
        print(error.kind)
"""
NOBODY = "65534"
SECRET = "0123456789abcdef" * 2
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="root: only root can change its user id")


def test_open_serves_the_same_os_user(run: Run, opened: distkv.Client) -> None:
    opened["key"] = "value"
    assert succeeded(run(READ_AS_USER, opened.status().address, str(os.geteuid()))) == "b'value'"


@needs_root
@pytest.mark.parametrize("start", [distkv.open, distkv.Node])
@pytest.mark.parametrize(
    ("settings", "outcome"),
    [
        ({}, "PermissionDenied"),
        ({"listen": "127.0.0.1:0"}, "PermissionDenied"),
        ({"allow_plaintext": True}, "PermissionDenied"),
        ({"allow_plaintext": True, "secret": SECRET}, "PermissionDenied"),
        ({"same_user_only": False}, "None"),
    ],
)
def test_another_os_user_is_served_only_on_request(
    run: Run, tmp_path: Path, start: Any, settings: dict[str, Any], outcome: str
) -> None:
    with start(tmp_path, partitions=1, **settings) as store:
        assert succeeded(run(READ_AS_USER, store.status().address, NOBODY)) == outcome


@needs_root
def test_the_node_of_another_os_user_serves_root(run: Run) -> None:
    program = """
        import os, signal, sys, distkv
        reading, writing = os.pipe()
        if owner := os.fork():
            os.close(writing)
            try:
                with distkv.connect(os.read(reading, 100).decode(), timeout=30) as db:
                    print(db.get("key"))
            finally:
                os.kill(owner, 9)
                os.wait()
        else:
            os.setuid(int(sys.argv[1]))
            node = distkv.Node(partitions=1)
            node.client().put("key", "value")
            os.write(writing, node.address.encode())
            signal.pause()
    """
    assert succeeded(run(program, NOBODY)) == "b'value'"


@pytest.mark.parametrize("shared", [False, True])
def test_a_store_that_ran_with_tls_needs_allow_plaintext_to_open_without_it(tmp_path: Path, shared: bool) -> None:
    distkv.open(tmp_path, partitions=1, secret=SECRET).close()
    with pytest.raises(distkv.InvalidArgumentError, match="last ran with TLS"):
        distkv.open(tmp_path, shared=shared)
    distkv.open(tmp_path, shared=shared, allow_plaintext=True).close()


@needs_root
def test_asyncio_open_refuses_another_os_user(run: Run, tmp_path: Path) -> None:
    async def main() -> str:
        async with aio.open(tmp_path, partitions=1) as db:
            return succeeded(run(READ_AS_USER, (await db.status()).address, NOBODY))

    assert asyncio.run(main()) == "PermissionDenied"


def test_a_forked_child_reconnects_with_the_same_credentials(run: Run, certs: Path, address: str) -> None:
    program = """
        import os, sys, warnings, distkv
        warnings.simplefilter("ignore")  # about forking a process with threads
        root = distkv.connect(sys.argv[1], tls_dir=sys.argv[2], timeout=30)
        by_token = distkv.connect(sys.argv[1], tls_ca=sys.argv[2] + "/ca.crt", token=root.create_token("root"))
        if os.fork():
            os.wait()
        print(root.increment("n"), by_token.increment("n", timeout=30))
    """
    assert succeeded(run(program, address, str(certs / "root"))).split() == ["1", "2", "3", "4"]
