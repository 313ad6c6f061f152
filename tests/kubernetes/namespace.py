"""A Kubernetes namespace, and the manifests of examples/deploy in it."""

import json
import os
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from commands import log, run, wait_until
from container_images import ROOT
from kubernetes_cluster import Cluster

# A Kubernetes object, as in a manifest.
Resource = dict[str, Any]


def read_example(name: str) -> list[Resource]:
    """Reads a manifest, and makes it use the images that the workers have."""
    resources = list(yaml.safe_load_all((ROOT / "examples/deploy" / name).read_text()))
    for resource in resources:
        if "template" in resource["spec"]:
            for container in resource["spec"]["template"]["spec"]["containers"]:
                container["imagePullPolicy"] = "Never"
    return resources


@dataclass(frozen=True)
class Pod:
    name: str
    machine: str  # empty until it is scheduled
    address: str  # empty until it runs
    is_ready: bool
    restarts: int

    @classmethod
    def parse(cls, resource: Resource) -> "Pod":
        status = resource["status"]
        conditions = {condition["type"]: condition["status"] for condition in status.get("conditions", [])}
        containers = status.get("initContainerStatuses", []) + status.get("containerStatuses", [])
        return cls(
            name=resource["metadata"]["name"],
            machine=resource["spec"].get("nodeName", ""),
            address=status.get("podIP", ""),
            is_ready=conditions.get("Ready") == "True" and "deletionTimestamp" not in resource["metadata"],
            restarts=sum(container["restartCount"] for container in containers),
        )


class Namespace:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self.directory = cluster.directory / name
        self.directory.mkdir()
        policy = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": policy}})
        wait_until(lambda: self.list_of("serviceaccounts"), f"the service account of {name}")

    def kubectl(self, *arguments: object, stdin: str = "") -> str:
        log(f"kubectl {' '.join(map(str, arguments))}")
        return self.cluster.kubectl(f"--namespace={self.name}", *arguments, stdin=stdin)

    def run_script(self, script: str) -> str:
        """Runs shell commands in the namespace's directory, with a `kubectl` for this namespace."""
        log(script)
        kubectl = shlex.join(["kubectl", *self.cluster.kubectl_flags(), f"--namespace={self.name}"])
        setup = f'cd {shlex.quote(str(self.directory))}; kubectl() {{ command {kubectl} "$@"; }}'
        return run("bash", "-euo", "pipefail", "-c", f"{setup}\n{script}")

    def apply(self, *resources: Resource) -> None:
        manifest = "\n".join(map(json.dumps, resources))
        self.kubectl("apply", "--validate=strict", "--filename=-", stdin=manifest)

    def list_of(self, kind: str, selector: str = "", api: str = "api/v1") -> list[Resource]:
        return list(self.cluster.get(f"/{api}/namespaces/{self.name}/{kind}?labelSelector={selector}")["items"])

    def pods(self, app: str) -> list[Pod]:
        """The pods of an application that are not on a crashed machine."""
        for worker in self.cluster.workers.values():
            worker.keep_pod_logs()
        pods = map(Pod.parse, self.list_of("pods", f"app={app}"))
        return [pod for pod in pods if not pod.machine or pod.machine in self.cluster.workers]

    def endpoints(self, service: str) -> list[str]:
        """The addresses to which a Service leads."""
        slices = self.list_of("endpointslices", f"kubernetes.io/service-name={service}", "apis/discovery.k8s.io/v1")
        endpoints = [endpoint for part in slices for endpoint in part["endpoints"] or []]
        return [endpoint["addresses"][0] for endpoint in endpoints if endpoint["conditions"]["ready"]]

    def provide_volume(self, claim: str, access_mode: str, owner: int) -> Path:
        """Creates the volume for a claim, in a directory that all machines share. As on NFS, `fsGroup` is ignored."""
        directory = self.directory / claim
        directory.mkdir()
        os.chown(directory, owner, owner)
        spec = {
            "accessModes": [access_mode],
            "capacity": {"storage": "1Ti"},
            "claimRef": {"namespace": self.name, "name": claim},
            "hostPath": {"path": str(directory)},
        }
        metadata = {"name": f"{self.name}-{claim}"}
        self.apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
        return directory

    def close(self) -> None:
        """Prints the state, for the report of a failed test, and kills the pods."""
        print(self.kubectl("get", "pods", "--output=wide"))
        print(self.kubectl("get", "events", "--field-selector=type=Warning"))
        print(f"The pods' logs are in {self.cluster.directory}/worker*/pods.")
        for worker in self.cluster.workers.values():
            worker.keep_pod_logs()
        self.kubectl("delete", "deployments,statefulsets,jobs", "--all", "--cascade=orphan")
        self.kubectl("delete", "replicasets", "--all", "--cascade=orphan")
        self.kubectl("delete", "pods", "--all", "--grace-period=1", "--wait=false")
        workers = self.cluster.workers
        wait_until(
            lambda: all(Pod.parse(pod).machine not in workers for pod in self.list_of("pods")), "the pods to end"
        )
