"""New nodes serve a release's gRPC routes and keep its message fields."""

import re
from pathlib import Path

import pytest
from builds import NEW_BINARY, ROOT, Release
from nodes import Cluster
from processes import require, run

# Route, encoded request, and bytes that the response must contain. The calls are made in this order.
CALLS = [
    ("distkv.v1.Kv/Put", b"\x0a\x03key\x12\x05value", b"\x08\x01"),
    ("distkv.v1.Kv/Get", b"\x0a\x03key", b"\x0a\x05value\x10\x01"),
    ("distkv.v1.Kv/Batch", b"\x0a\x0c\x0a\x03key\x12\x05other", b"\x08\x02"),
    ("distkv.v1.Kv/GetMany", b"\x0a\x03key", b"\x0a\x05other\x10\x02"),
    ("distkv.v1.Kv/Scan", b"\x0a\x01k", b"\x0a\x03key\x12\x05other\x18\x02"),
    ("distkv.v1.Kv/Delete", b"\x0a\x03key", b"\x08\x01"),
    ("distkv.v1.Cluster/Describe", b"", b'"partitions":4'),
    ("distkv.v1.Cluster/Routes", b"", b"\x10\x04"),
    ("distkv.v1.Cluster/Plan", b"", b'"moves":'),
    ("distkv.v1.Cluster/Manage", b"\x22\x02\x08\x07", b'"moves_per_node":7'),
    ("grpc.health.v1.Health/Check", b"", b"\x08\x01"),
    ("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", b"\x3a\x00", b"distkv.v1.Kv"),
    ("grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", b"\x3a\x00", b"distkv.v1.Kv"),
]


def call(address: str, route: str, message: bytes, directory: Path) -> tuple[int, bytes]:
    """Sends one message with curl, which shares no code with the node. Returns the gRPC status and the body."""
    request, response = directory / "request", directory / "response"
    request.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    response.write_bytes(b"")
    headers = run(
        *("curl", "--silent", "--show-error", "--noproxy", "*", "--http2-prior-knowledge", "--dump-header", "-"),
        *("--header", "content-type: application/grpc", "--header", "te: trailers"),
        *("--data-binary", f"@{request}", "--output", response, f"http://{address}/{route}"),
    )
    status = re.search(r"grpc-status: (\d+)", headers)
    assert status, f"{route}: {headers}"
    return int(status[1]), response.read_bytes()


def test_promised_fields_are_kept(release: Release) -> None:
    """The Rust tests compare promised.txt with the .proto files; this catches a change made to both."""
    old, new = (set((root / "proto/promised.txt").read_text().splitlines()) for root in (release.source, ROOT))
    assert old - new == set()


def test_public_routes_respond(release: Release, tmp_path: Path) -> None:
    require("curl")
    if "HTTP2" not in run("curl", "--version"):
        pytest.skip("curl has no HTTP/2 support")
    promised = re.findall(r"^rpc ([\w.]+)\.(\w+)\(", (release.source / "proto/promised.txt").read_text(), re.MULTILINE)
    assert promised
    assert {"/".join(route) for route in promised} <= {route for route, _, _ in CALLS}, "add the route to CALLS"
    with Cluster(tmp_path, 1) as cluster:
        cluster.bootstrap(NEW_BINARY)
        for route, request, expected in CALLS:
            status, response = call(cluster.endpoints, route, request, tmp_path)
            assert status == 0, route
            assert expected in response, route
