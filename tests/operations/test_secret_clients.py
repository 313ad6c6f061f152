"""Other TLS libraries reach a node with a secret, whether or not they offer Ed25519."""

import pytest
from conftest import BINARY
from nodes import Node
from processes import BUILD_TIMEOUT, require, run

END = "-----END CERTIFICATE-----\n"
GRPC_JAVA = "1.86.0"
CLIENT = """
import io.grpc.Grpc;
import io.grpc.TlsChannelCredentials;
import io.grpc.health.v1.HealthCheckRequest;
import io.grpc.health.v1.HealthGrpc;
import java.io.File;

public class Probe {
    public static void main(String[] arguments) throws Exception {
        var credentials = TlsChannelCredentials.newBuilder().trustManager(new File(arguments[1])).build();
        var channel = Grpc.newChannelBuilder(arguments[0], credentials).overrideAuthority("distkv").build();
        try {
            var request = HealthCheckRequest.newBuilder().setService("liveness").build();
            System.out.println(HealthGrpc.newBlockingStub(channel).check(request).getStatus());
        } finally {
            channel.shutdownNow();
        }
    }
}
"""


@pytest.fixture
def exported(site, tmp_path):
    """The address of a node with a secret, and the output of `distkv secret ca`."""
    secret = tmp_path / "secret"
    run(BINARY, "secret", "new", secret)
    node = Node(tmp_path / "data", site)
    node.start(BINARY, f"--secret-file={secret}")
    node.wait_ready()
    return node.address, run(BINARY, "secret", "ca", f"--secret-file={secret}")


@pytest.mark.parametrize(("offered", "length"), [("ECDSA+SHA256:ed25519", 1), ("ECDSA+SHA256", 2)])
def test_the_ed25519_ca_alone_verifies_either_chain(exported, tmp_path, offered, length):
    require("openssl")
    address, bundle = exported
    (tmp_path / "ca.crt").write_text(bundle.partition(END)[0] + END)
    checks = ("-verify_return_error", "-verify_hostname", "distkv", "-CAfile", tmp_path / "ca.crt")
    command = ("openssl", "s_client", "-connect", address, "-showcerts", "-sigalgs", offered, *checks)
    # It also prints the node's first HTTP/2 frame, if that arrives before it closes the connection.
    output = run(*command, errors="replace")
    assert "Verification: OK" in output
    assert output.count(END) == length


def test_grpc_for_java_connects_with_its_default_transport(exported, tmp_path):
    require("mvn", "javac", name="kotlin")
    address, bundle = exported
    dependencies = "".join(
        f"<dependency><groupId>io.grpc</groupId><artifactId>{name}</artifactId><version>{GRPC_JAVA}</version></dependency>"
        for name in ("grpc-netty-shaded", "grpc-services", "grpc-stub")
    )
    project = "<groupId>test</groupId><artifactId>probe</artifactId><version>1</version>"
    pom = f"<project><modelVersion>4.0.0</modelVersion>{project}<dependencies>{dependencies}</dependencies></project>"
    for name, text in ("pom.xml", pom), ("Probe.java", CLIENT), ("ca.crt", bundle):
        (tmp_path / name).write_text(text)
    run("mvn", "--batch-mode", "--quiet", "dependency:copy-dependencies", cwd=tmp_path, timeout=BUILD_TIMEOUT)
    assert run("java", "-cp", "target/dependency/*", "Probe.java", address, "ca.crt", cwd=tmp_path) == "SERVING\n"
