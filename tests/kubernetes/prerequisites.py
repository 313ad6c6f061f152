"""Whether this machine allows a cluster. `make` runs this as a program, before it fetches any tool."""

import os
import subprocess

import cgroups
from commands import TIMEOUT


def obstacle() -> str | None:
    """A reason of the form `NAME: text`."""
    if os.geteuid() != 0:
        return "root: Kubernetes needs root"
    probe = ["unshare", "--cgroup", "--mount", "--net", "--pid", "--fork", "true"]
    if subprocess.run(probe, capture_output=True, timeout=TIMEOUT, check=False).returncode != 0:
        return "root: Kubernetes needs the right to create namespaces"
    if missing := cgroups.missing_controllers():
        return f"cgroup-v1: Kubernetes needs writable control groups of version 1 for {', '.join(sorted(missing))}"
    return None


if __name__ == "__main__":
    print(obstacle() or "")
