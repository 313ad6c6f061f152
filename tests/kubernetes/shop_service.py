"""The example Deployment."""

import re
import shlex
from pathlib import Path

import yaml
from commands import wait_until
from container_images import ROOT
from namespace import Namespace, Pod, Resource, read_example

REPLICAS = 3
DATA = "/var/lib/distkv/data"
ARCHIVE = "/var/backups/distkv/archive"


def guide(title: str) -> str:
    """The commands in a section of docs/kubernetes.md."""
    section = (ROOT / "docs/kubernetes.md").read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]
    return "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))


def shorten(deployment: Resource) -> None:
    """Makes the only changes to the example: fewer workers, and the routes for orders."""
    [container] = deployment["template"]["spec"]["containers"]
    command = container["command"]
    command[command.index("--workers=4")] = "--workers=2"
    command[command.index("shop:app")] = "orders_app:app"


def add_migration(deployment: Resource) -> None:
    """Adds the init container of docs/kubernetes.md."""
    pod = deployment["template"]["spec"]
    [service] = pod["containers"]
    same = ("image", "imagePullPolicy", "env", "volumeMounts", "securityContext", "resources")
    migration = {"name": "migrate", "command": ["python", "migrate.py"]} | {name: service[name] for name in same}
    pod["initContainers"] = [migration]


class Shop:
    def __init__(self, namespace: Namespace, program: Path) -> None:
        self.namespace = namespace
        self._program = program

    def deploy(self, *, with_migration: bool = False) -> None:
        resources = read_example("kubernetes-embedded.yaml")
        [deployment] = (resource["spec"] for resource in resources if resource["kind"] == "Deployment")
        shorten(deployment)
        if with_migration:
            add_migration(deployment)
        user = deployment["template"]["spec"]["securityContext"]["runAsUser"]
        self.namespace.provide_volume("shop-archive", "ReadWriteMany", user)
        job = read_example("kubernetes-create-archive.yaml")
        (self.namespace.directory / "kubernetes-embedded.yaml").write_text(yaml.safe_dump_all(resources))
        (self.namespace.directory / "kubernetes-create-archive.yaml").write_text(yaml.safe_dump_all(job))
        assert self.run(guide("The first start")).endswith("\nhealthy\n")
        self.wait_ready()

    def run(self, script: str, **variables: str) -> str:
        """Runs shell commands, as an operator who has set these variables."""
        assignments = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
        return self.namespace.run_script(f"PATH={shlex.quote(str(self._program.parent))}:$PATH\n{assignments}{script}")

    def pods(self) -> list[Pod]:
        """Fails if a container has restarted, for which no test gives a reason."""
        pods = self.namespace.pods("shop")
        assert not any(pod.restarts for pod in pods), pods
        return pods

    def scale(self, replicas: int) -> None:
        self.namespace.kubectl("scale", "deployment/shop", f"--replicas={replicas}")

    def wait_ready(self) -> None:
        """Waits until all pods are ready, and those that they replace have ended."""
        wait_until(lambda: [pod.is_ready for pod in self.pods()] == [True] * REPLICAS, f"{REPLICAS} ready pods")

    def distkv(self, pod: Pod, *arguments: str) -> str:
        return self.namespace.kubectl("exec", pod.name, "--", "distkv", *arguments, "--endpoints", DATA)

    def failed_hooks(self) -> list[str]:
        """The pods whose drain has failed."""
        events = self.namespace.list_of("events")
        return [event["involvedObject"]["name"] for event in events if event["reason"] == "FailedPreStopHook"]
