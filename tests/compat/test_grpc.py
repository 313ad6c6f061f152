"""New nodes serve a release's gRPC routes and keep its message fields."""

import re
from pathlib import Path

import pytest
from builds import NEW_BINARY, ROOT, Release
from nodes import Cluster
from processes import require, run, spawn, wait_until

QUEUE = b"\x0a\x04mail"
# The frame of an empty message.
EMPTY = b"\0\0\0\0\0"


def claim(responses: dict[str, bytes]) -> bytes:
    """The first field of the last ClaimResponse. Requests have the claim in the same field."""
    return responses["Claim"][: 2 + responses["Claim"][1]]


def job(responses: dict[str, bytes]) -> bytes:
    """A JobRequest with the id from the last EnqueueResponse."""
    return QUEUE + b"\x12" + responses["Enqueue"][1:34]


def lease(responses: dict[str, bytes]) -> bytes:
    """The response of GrantLease. Requests have the id in the same field."""
    return responses["GrantLease"]


# Route, encoded request, and bytes that the response must contain. The calls are made in this order.
# A request may be a function of the last response of each method.
CALLS = [
    ("distkv.v1.Kv/Put", b"\x0a\x03key\x12\x05value", b"\x08\x01"),
    ("distkv.v1.Kv/Get", b"\x0a\x03key", b"\x0a\x05value\x10\x01"),
    ("distkv.v1.Kv/Batch", b"\x0a\x0c\x0a\x03key\x12\x05other", b"\x08\x02"),
    ("distkv.v1.Kv/GetMany", b"\x0a\x03key", b"\x0a\x05other\x10\x02"),
    ("distkv.v1.Kv/Scan", b"\x0a\x01k", b"\x0a\x03key\x12\x05other\x18\x02"),
    ("distkv.v1.Kv/Delete", b"\x0a\x03key", b"\x08\x01"),
    ("distkv.v1.Kv/Commit", b"\x12\x08\x0a\x03key\x12\x015", b"\x0a\x04\x0a\x02\x08"),
    ("distkv.v1.Kv/Increment", b"\x0a\x03key\x10\x04", b"\x08\x0e"),
    ("distkv.v1.Kv/Count", b"\x0a\x01k", b"\x08\x01"),
    ("distkv.v1.Kv/DeletePrefix", b"\x0a\x01k", b"\x08\x01"),
    ("distkv.v1.Coordination/Write", b"\x12\x0c\x0a\x03key\x12\x05value", b"\x0a\x04\x0a\x02\x08"),
    # A TTL of six days. The last two bytes of what remains are the same for 17 minutes.
    ("distkv.v1.Coordination/SetTtl", b"\x0a\x03key\x10\xff\xff\xbf\xff\x01", b"\x08\x01"),
    ("distkv.v1.Coordination/GetTtl", b"\x0a\x03key", b"\xff\x01"),
    ("distkv.v1.Coordination/Watch", b"\x0a\x03key\x18\x01", b"\x0a\x03key\x12\x05value"),
    ("distkv.v1.Coordination/WriteKeepingTtl", b"\x12\x08\x0a\x03key\x12\x015", b"\x0a\x04\x0a\x02\x08"),
    ("distkv.v1.Coordination/IncrementKeepingTtl", b"\x0a\x03key\x10\x04", b"\x08\x0e"),
    ("distkv.v1.Coordination/GetTtl", b"\x0a\x03key", b"\xff\x01"),
    ("distkv.v1.Coordination/GrantLease", b"\x08\xe0\xd4\x03", b"\x10\xe0\xd4\x03"),
    ("distkv.v1.Coordination/RenewLease", lease, b"\x10\xe0\xd4\x03"),
    ("distkv.v1.Coordination/RevokeLease", lease, EMPTY),
    ("distkv.v1.Coordination/Lock", b"\x0a\x03job\x20\xe0\xd4\x03", b"job"),
    ("distkv.v1.Cluster/Colocate", b"\x0a\x05user/\x10\x01", EMPTY),
    ("distkv.v1.Cluster/ListColocations", b"", b"\x0a\x05user/\x10\x01"),
    ("distkv.v1.Queues/Enqueue", QUEUE + b"\x12\x05first", b"\x0a\x20"),
    # Only one attempt is allowed, so Retry moves the job to the dead-letter list.
    ("distkv.v1.Queues/Claim", QUEUE + b"\x18\x90\x4e\x20\x01", b"\x12\x05first"),
    ("distkv.v1.Queues/RenewClaim", claim, EMPTY),
    ("distkv.v1.Queues/Retry", claim, EMPTY),
    ("distkv.v1.Queues/GetQueueStats", QUEUE, b"\x20\x01"),
    ("distkv.v1.Queues/ListDeadJobs", QUEUE, b"\x12\x05first\x18\x01"),
    ("distkv.v1.Queues/RequeueJob", job, b"\x08\x01"),
    ("distkv.v1.Queues/DeleteJob", job, b"\x08\x01"),
    ("distkv.v1.Queues/CommitJobs", b"\x32\x0e" + QUEUE + b"\x12\x06second", b"\x12\x20"),
    ("distkv.v1.Queues/Claim", QUEUE + b"\x18\x90\x4e", b"\x12\x06second"),
    ("distkv.v1.Queues/Ack", claim, EMPTY),
    # The second call adds no job, so the queue has one.
    *[("distkv.v1.Queues/EnqueueOnce", b"\x0a\x0d" + QUEUE + b"\x12\x05third\x12\x01k\x18\xc0\xcf\x24", b"\x0a\x20")]
    * 2,
    ("distkv.v1.Queues/ListQueues", b"", QUEUE),
    ("distkv.v1.Queues/GetQueueStats", QUEUE, b"\x08\x01"),
    ("distkv.v1.Queues/Claim", QUEUE + b"\x18\x90\x4e\x20\x01", b"\x12\x05third"),
    ("distkv.v1.Queues/ReleaseJob", claim, EMPTY),
    ("distkv.v1.Queues/Claim", QUEUE + b"\x18\x90\x4e\x20\x01", b"\x12\x05third"),
    ("distkv.v1.Queues/Retry", lambda responses: claim(responses) + b"\x1a\x04boom", EMPTY),
    ("distkv.v1.Queues/ListDeadJobs", QUEUE, b"\x12\x05third\x18\x01\x22\x04boom"),
    ("distkv.v1.Queues/RequeueDeadJobs", QUEUE, b"\x08\x01"),
    ("distkv.v1.Cluster/GetStatus", b"", b"\x30\x04\x38\x03"),
    ("distkv.v1.Cluster/Describe", b"", b'"partitions":4'),
    ("distkv.v1.Cluster/Routes", b"", b"\x10\x04"),
    ("distkv.v1.Cluster/Plan", b"", b'"moves":'),
    ("distkv.v1.Cluster/Manage", b"\x22\x02\x08\x07", b'"moves_per_node":7'),
    ("grpc.health.v1.Health/Check", b"", b"\x08\x01"),
    ("grpc.health.v1.Health/Check", b"\x0a\x07serving", b"\x08\x01"),
    ("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", b"\x3a\x00", b"distkv.v1.Kv"),
    ("grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", b"\x3a\x00", b"distkv.v1.Kv"),
]


def check_call(address: str, route: str, message: bytes, expected: bytes, directory: Path) -> bytes:
    """Sends one message with curl, which shares no code with the node. Returns the response message."""
    request, response = directory / "request", directory / "response"
    request.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    response.write_bytes(b"")
    curl = (
        *("curl", "--silent", "--show-error", "--noproxy", "*", "--http2-prior-knowledge", "--dump-header", "-"),
        *("--header", "content-type: application/grpc", "--header", "te: trailers"),
        *("--data-binary", f"@{request}", "--no-buffer", "--output", response, f"http://{address}/{route}"),
    )
    if route.endswith("/Watch"):
        # The stream does not end, so it has no status.
        with spawn(*curl) as process:
            wait_until(lambda: process.poll() is not None or expected in response.read_bytes(), route)
    else:
        assert "grpc-status: 0" in run(*curl), route
    assert expected in response.read_bytes(), route
    return response.read_bytes()[5:]


def test_promised_fields_are_kept(release: Release) -> None:
    """The Rust tests compare promised.txt with the .proto files; this catches a change made to both."""
    old, new = (set((root / "proto/promised.txt").read_text().splitlines()) for root in (release.source, ROOT))
    assert old - new == set()


def test_public_routes_respond(release: Release, tmp_path: Path) -> None:
    require("curl")
    if "HTTP2" not in run("curl", "--version"):
        pytest.skip("curl: it has no HTTP/2 support")
    promised = re.findall(r"^rpc ([\w.]+)\.(\w+)\(", (release.source / "proto/promised.txt").read_text(), re.MULTILINE)
    assert promised
    assert {"/".join(route) for route in promised} <= {route for route, _, _ in CALLS}, "add the route to CALLS"
    with Cluster(tmp_path, 1) as cluster:
        cluster.bootstrap(NEW_BINARY)
        responses: dict[str, bytes] = {}
        for route, request, expected in CALLS:
            message = request(responses) if callable(request) else request
            responses[route.split("/")[1]] = check_call(cluster.endpoints, route, message, expected, tmp_path)
