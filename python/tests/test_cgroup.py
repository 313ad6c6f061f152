"""The default memory limit follows the cgroup's."""

import subprocess
import sys

import pytest

FILL = """
import distkv
with distkv.Node(partitions=1) as node:
    for number in range(48):
        node.client().put(str(number), bytes(1 << 20))
"""


@pytest.mark.parametrize(("limit", "fits"), [("max", True), (str(64 << 20), False)])
def test_a_node_in_memory_takes_a_quarter_of_the_limit(limit, fits):
    script = f'mount -t tmpfs none /sys/fs/cgroup && echo {limit} > /sys/fs/cgroup/memory.max && exec "$@"'
    private = ["unshare", "--mount", "--map-root-user", "sh", "-c", script, "sh"]
    if subprocess.run([*private, "grep", "-q", "^0::", "/proc/self/cgroup"], check=False, timeout=60).returncode:
        pytest.skip("namespaces: needs mount namespaces and cgroup v2")
    command = [*private, sys.executable, "-c", FILL]
    ran = subprocess.run(command, capture_output=True, text=True, check=False, timeout=90)
    assert (ran.returncode == 0) == fits, ran.stderr
    assert fits or f"limit=`{16 << 20}`" in ran.stderr
