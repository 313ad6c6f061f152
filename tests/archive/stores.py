"""MinIO and Azurite, each on a free loopback port with one bucket. `scripts/with-s3.sh` installs them."""

import base64
import hmac
import json
import os
import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from email.utils import formatdate
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from instances import until

MANUAL = Path(__file__).parents[2] / "docs/reference/archive.md"
AZURE_VERSION = "2023-11-03"

Variables = dict[str, str]


def documented_policy() -> str:
    """The manual's policy for the archive `s3://bucket/shop`."""
    blocks = re.findall(r"```json\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    (policy,) = (block for block in blocks if "s3:PutObject" in block)
    return str(policy)


def without_action(policy: str, action: str) -> str:
    """The same policy, less one permission."""
    parsed = json.loads(policy)
    for statement in parsed["Statement"]:
        if isinstance(statement["Action"], list):
            statement["Action"] = [name for name in statement["Action"] if name != action]
    return json.dumps(parsed)


def without_clouds() -> Variables:
    """The environment, less all that names an object store or its credentials."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "AZURE_", "MINIO_"))}


def free_port() -> int:
    """A port that nothing listens on."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def status_of(port: int, method: str, path: str, headers: Variables) -> int | None:
    """The status of a request without a body, if the server answers."""
    with suppress(OSError, HTTPException), closing(HTTPConnection("127.0.0.1", port, timeout=10)) as http:
        http.request(method, path, headers=headers)
        return http.getresponse().status
    return None


@contextmanager
def running(root: Path, command: list[str], variables: Variables) -> Iterator[None]:
    """Runs a server in a new directory, which also gets its log."""
    root.mkdir()
    with (root / "server.log").open("w") as log:
        server = subprocess.Popen(command, cwd=root, env=without_clouds() | variables, stdout=log, stderr=log)
    try:
        yield
    finally:
        server.kill()
        server.wait()


@contextmanager
def minio(root: Path, policy: str) -> Iterator[Variables]:
    """Yields the environment of a user who has only this policy."""
    programs = Path(os.environ["MINIO_PROGRAMS"])
    port = free_port()
    command = [str(programs / "minio"), "server", f"--address=127.0.0.1:{port}", "--certs-dir=certs", "data"]
    settings = {
        "MINIO_ROOT_USER": "admin",
        "MINIO_ROOT_PASSWORD": "admin-secret",
        "MINIO_UPDATE": "off",
        "MINIO_BROWSER": "off",
    }

    def administer(*arguments: str) -> None:
        host = {"MC_HOST_test": f"http://admin:admin-secret@127.0.0.1:{port}"}
        client = [str(programs / "mc"), "--quiet", "--config-dir=client", *arguments]
        subprocess.run(client, cwd=root, env=without_clouds() | host, check=True, timeout=60)

    with running(root, command, settings):
        until(lambda: status_of(port, "GET", "/minio/health/cluster", {}) == HTTPStatus.OK)
        (root / "policy.json").write_text(policy)
        administer("mb", "test/bucket")
        administer("admin", "user", "add", "test", "shop", "shop-secret")
        administer("admin", "policy", "create", "test", "archive", "policy.json")
        administer("admin", "policy", "attach", "test", "archive", "--user=shop")
        yield without_clouds() | {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}",
            "AWS_ACCESS_KEY_ID": "shop",
            "AWS_SECRET_ACCESS_KEY": "shop-secret",
        }


def create_container(port: int, key: bytes) -> bool:
    """Creates `bucket` in the account `shop`, with a Shared Key signature."""
    headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": AZURE_VERSION}
    standard_headers = [""] * 11
    own_headers = [f"{name}:{value}" for name, value in headers.items()]
    # The account is named once by the signature's rules, and once by the emulator's path.
    signed = "\n".join(["PUT", *standard_headers, *own_headers, "/shop/shop/bucket", "restype:container"])
    signature = base64.b64encode(hmac.digest(key, signed.encode(), "sha256")).decode()
    headers["Authorization"] = f"SharedKey shop:{signature}"
    return status_of(port, "PUT", "/shop/bucket?restype=container", headers) == HTTPStatus.CREATED


@contextmanager
def azurite(root: Path) -> Iterator[Variables]:
    """Yields the environment of the account's owner."""
    port = free_port()
    key = os.urandom(32)
    encoded = base64.b64encode(key).decode()
    address = ["--blobHost", "127.0.0.1", "--blobPort", str(port)]
    command = [os.environ["AZURITE_PROGRAM"], *address, "--disableTelemetry", "--inMemoryPersistence"]
    with running(root, command, {"AZURITE_ACCOUNTS": f"shop:{encoded}"}):
        until(lambda: create_container(port, key))
        yield without_clouds() | {
            "AZURE_STORAGE_ENDPOINT": f"http://127.0.0.1:{port}/shop",
            "AZURE_STORAGE_ACCOUNT_NAME": "shop",
            "AZURE_STORAGE_ACCOUNT_KEY": encoded,
        }
