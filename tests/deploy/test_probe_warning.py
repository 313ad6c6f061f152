"""An instance with `peers` warns if nothing probes it. That takes a minute."""

from conftest import BINARY
from processes import run, wait_until


def test_only_an_instance_without_a_probe_warns(cluster, tmp_path):
    run(BINARY, "secret", "new", tmp_path / "secret")
    probed, unprobed, _ = cluster.nodes
    # The first has started earlier, so it would warn earlier.
    for node in probed, unprobed:
        node.launch(f"--peers={node.address}", "--ephemeral=true", f"--secret-file={tmp_path / 'secret'}", tls=False)
        node.wait_ready()
    assert probed.http.status("/servez") == 200
    wait_until(lambda: f"probe http://{unprobed.http.address}/servez" in unprobed.log.read_text(), "the warning")
    assert "no readiness probe" not in probed.log.read_text()
