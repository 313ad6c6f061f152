"""Reads the example Deployment, and maps its addresses and volumes to local ones."""

import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
SERVICES = HERE / "services"
DIST = ROOT / "dist"
PROGRAM = DIST / "bin/distkv"


def read_deployment(source: Path = ROOT) -> Any:
    """Returns the `spec` of the example Deployment in a source tree."""
    items = yaml.safe_load_all((source / "examples/deploy/kubernetes-embedded.yaml").read_text())
    return next(item["spec"] for item in items if item["kind"] == "Deployment")


@dataclass(frozen=True)
class Image:
    """A service that takes the place of the example's. Times are in seconds."""

    command: Sequence[str]
    # It answers PUT and GET of any path with `ok VALUE` or `error TEXT`.
    web: bool = True
    # It does the work of services/rollout_work.py: in a request for /work, or without `web` from its start.
    busy: bool = True
    # After SIGTERM, if the server itself sends SIGKILL.
    kills_workers_after: float = math.inf
    # After the acknowledgement, if writes go through a queue.
    stores_within: float = 0


class Template:
    """The example's pod template with another image."""

    def __init__(self, image: Image, *, hook: bool = True, source: Path = ROOT) -> None:
        self.image = image
        self.deployment = read_deployment(source)
        pod = self.deployment["template"]["spec"]
        self.container = pod["containers"][0]
        self.grace: int = pod["terminationGracePeriodSeconds"]
        self.hook: list[str] = self.container["lifecycle"]["preStop"]["exec"]["command"] if hook else []
        self.ports: dict[str, int] = {port["name"]: port["containerPort"] for port in self.container["ports"]}

    def environment(self, host: str, machine: str) -> dict[str, str]:
        """The variables of a pod."""
        fields = {"status.podIP": host, "metadata.namespace": "test", "spec.nodeName": machine}
        values: dict[str, str] = {}
        for variable in self.container["env"]:
            value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            values[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda match: values[match[1]], value)
        if "LOCATION" in values:  # its name in the manifest of 0.4.0
            values["STORE_URL"] = values.pop("LOCATION")
        values["STORE_URL"] += "&disk_reserve=0"  # dozens of pods share one disk
        values["STORE_URL"] += f"&listen={host}:{self.ports['grpc']}&http_listen={host}:{self.ports['http']}"
        # The archive would hide a loss in a drain.
        values["STORE_URL"] = values["STORE_URL"].replace("&archive=", "&ephemeral=true&backup_dir=")
        return values

    def settings(self) -> dict[str, str]:
        """The settings, for those that are the same in all pods."""
        return dict(parse_qsl(urlsplit(self.environment("", "")["STORE_URL"]).query))

    def localize(self, text: str, host: str, ports: Mapping[str, int], disk: Path) -> str:
        """Replaces ports, the wildcard address and mount paths. The volumes that pods share are beside `disk`."""
        mounts = {mount["name"]: mount["mountPath"] for mount in self.container["volumeMounts"]}
        local = {"0.0.0.0": host, mounts["data"]: str(disk)}
        local |= {mounts[name]: str(disk.with_name(name)) for name in mounts.keys() - {"data", "tmp"}}
        local |= {f"{sign}{port}": f"{sign}{ports[name]}" for name, port in self.ports.items() for sign in ":="}
        return re.sub("|".join(map(re.escape, local)), lambda match: local[match[0]], text)
