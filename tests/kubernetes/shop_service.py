"""The example Deployment."""

from pathlib import Path

from commands import run, wait_until
from namespace import Namespace, Pod, Resource, read_example

REPLICAS = 3
DATA = "/var/lib/distkv/data"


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
        """Follows the first start in docs/kubernetes.md."""
        resources = read_example("kubernetes-embedded.yaml")
        [deployment] = (resource["spec"] for resource in resources if resource["kind"] == "Deployment")
        shorten(deployment)
        if with_migration:
            add_migration(deployment)
        user = deployment["template"]["spec"]["securityContext"]["runAsUser"]
        self.namespace.provide_volume("shop-archive", "ReadWriteMany", user)
        secret = self.namespace.directory / "secret"
        run(self._program, "secret", "new", secret)
        self.namespace.kubectl("create", "secret", "generic", "shop-secret", f"--from-file=shop={secret}")
        self.namespace.apply(*resources, selector="component=archive")
        self.namespace.apply(*read_example("kubernetes-create-archive.yaml"))
        self.namespace.kubectl("wait", "job/shop-create-archive", "--for=condition=Complete", "--timeout=2m")
        self.namespace.apply(*resources)
        self.wait_ready()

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
