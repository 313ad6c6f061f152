"""A control plane and its workers."""

import json
import resource
import secrets
import shutil
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

import cgroups
from commands import log, run, wait_until
from container_images import SANDBOX
from hosts import BRIDGE, NETWORK, Host, address, private_network

API_PORT = 6443
# Kubernetes takes 50 s to notice a dead machine and 300 s more to evict its pods, and its DNS records last 30 s.
NODE_GRACE_SECONDS = 20
EVICTION_SECONDS = 5
DNS_SECONDS = 3


def flags(**values: object) -> list[str]:
    return [f"--{name.replace('_', '-')}={value}" for name, value in values.items()]


class Cluster:
    def __init__(self, directory: Path, images: list[Path], group: cgroups.Group, cleanup: ExitStack) -> None:
        self.directory = directory
        self.workers: dict[str, Host] = {}
        self._images = images
        self._group = group
        self._cleanup = cleanup
        self._host_count = 0
        self._token = secrets.token_hex(16)
        self._control = self._boot("control")
        self._certificate = self._control.disk / "certificates/apiserver.crt"
        self._kubeconfig = self._write_kubeconfig()
        self._start_api_server()
        self._start_controllers()
        self._start_dns()

    def kubectl_flags(self) -> list[str]:
        return flags(kubeconfig=self._kubeconfig, cache_dir=self.directory / "kubectl")

    def kubectl(self, *arguments: object, stdin: str = "") -> str:
        return run("kubectl", *self.kubectl_flags(), *arguments, stdin=stdin)

    def get(self, path: str) -> Any:
        """Reads from the API. Polling with kubectl would take much of the CPU."""
        context = ssl.create_default_context(cafile=self._certificate)
        with closing(HTTPSConnection(self._control.address, API_PORT, timeout=30, context=context)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {self._token}"})
            response = connection.getresponse()
            body = response.read()
        if response.status != 200:
            raise ConnectionError(f"{path}: {response.status} {body!r}")
        return json.loads(body)

    def provide_workers(self, count: int) -> None:
        """Boots new workers until that many are running."""
        added = [self._boot("worker") for _ in range(count - len(self.workers))]
        with ThreadPoolExecutor() as pool:
            list(pool.map(self._start_runtime, added))
        for worker in added:
            self._start_kubelet(worker)
            self.workers[worker.name] = worker
        wait_until(lambda: self._ready_nodes() >= self.workers.keys(), f"{count} workers")

    def crash(self, name: str) -> None:
        """Cuts a worker's power for good. Kubernetes has to find that out."""
        log(f"crashing {name}")
        worker = self.workers.pop(name)
        worker.keep_pod_logs()
        worker.power_off()

    def reset_nodes(self) -> None:
        """Deletes the nodes of crashed workers, and uncordons the others."""
        for node in self.get("/api/v1/nodes")["items"]:
            name = node["metadata"]["name"]
            if name not in self.workers:
                self.kubectl("delete", "node", name)
            elif node["spec"].get("unschedulable"):
                self.kubectl("uncordon", name)

    def _ready_nodes(self) -> set[str]:
        nodes = self.get("/api/v1/nodes")["items"]
        return {
            node["metadata"]["name"]
            for node in nodes
            # A node has a taint until it is ready.
            if all(taint["key"] == "node.kubernetes.io/unschedulable" for taint in node["spec"].get("taints", []))
        }

    def _boot(self, role: str) -> Host:
        self._host_count += 1
        host = Host(f"{role}{self._host_count}", self._host_count, self.directory, self._group)
        self._cleanup.callback(host.power_off)
        return host

    def _write_kubeconfig(self) -> Path:
        """All components share the administrator's token."""
        server = f"https://{self._control.address}:{API_PORT}"
        cluster = {"server": server, "certificate-authority": str(self._certificate)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        return self._control.write("kubeconfig", config)

    def _start_api_server(self) -> None:
        control = self._control
        etcd = "http://127.0.0.1:2379"
        peer = "http://127.0.0.1:2380"
        control.start("etcd", *flags(listen_client_urls=etcd, advertise_client_urls=etcd, listen_peer_urls=peer))
        run("openssl", "genrsa", "-out", control.disk / "accounts.key", 2048)
        options = flags(
            etcd_servers=etcd,
            advertise_address=control.address,
            bind_address=control.address,
            secure_port=API_PORT,
            cert_dir=self._certificate.parent,
            token_auth_file=control.write("tokens.csv", f"{self._token},test,test,system:masters\n"),
            service_account_issuer="https://kubernetes.default.svc",
            service_account_key_file="accounts.key",
            service_account_signing_key_file="accounts.key",
            service_cluster_ip_range="10.201.0.0/24",
            kubelet_preferred_address_types="InternalIP",
            default_not_ready_toleration_seconds=EVICTION_SECONDS,
            default_unreachable_toleration_seconds=EVICTION_SECONDS,
        )
        control.start("kube-apiserver", *options)
        wait_until(lambda: self.get("/api/v1/namespaces/default"), "the API server")

    def _start_controllers(self) -> None:
        common = flags(kubeconfig=self._kubeconfig, leader_elect="false", secure_port=0)
        options = flags(
            service_account_private_key_file="accounts.key",
            flex_volume_plugin_dir="/run/volume-plugins",
            node_monitor_grace_period=f"{NODE_GRACE_SECONDS}s",
            node_monitor_period="2s",
            node_eviction_rate=10,
        )
        self._control.start("kube-controller-manager", *common, *options)
        self._control.start("kube-scheduler", *common)

    def _start_dns(self) -> None:
        corefile = f"""
            cluster.local {{
                kubernetes {{
                    kubeconfig {self._kubeconfig} test
                    ttl {DNS_SECONDS}
                }}
                cache {DNS_SECONDS}
            }}
        """
        self._control.start("coredns", "-conf", self._control.write("Corefile", corefile))

    def _start_runtime(self, worker: Host) -> None:
        pods = {"subnet": NETWORK, "rangeStart": address(worker.number, 2), "rangeEnd": address(worker.number, 254)}
        bridge = {"type": "bridge", "bridge": BRIDGE, "ipam": {"type": "host-local", "ranges": [[pods]]}}
        network = worker.write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
        plugin = shutil.which("host-local")
        assert plugin, "the CNI plugins are not on PATH; run `make test-kubernetes`"
        config = f"""
            version = 2
            # These would write to /opt, or load kernel modules.
            disabled_plugins = [
                "io.containerd.internal.v1.opt",
                "io.containerd.snapshotter.v1.aufs",
                "io.containerd.snapshotter.v1.zfs",
            ]

            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{SANDBOX}"
            disable_apparmor = true
            restrict_oom_score_adj = true
            cni = {{ bin_dir = "{Path(plugin).parent}", conf_dir = "{network.parent}" }}
        """
        worker.start("containerd", "--config", worker.write("containerd.toml", config))
        wait_until(lambda: worker.run("ctr", "version"), f"containerd on {worker.name}")
        for image in self._images:
            worker.run("ctr", "--namespace=k8s.io", "images", "import", image)

    def _start_kubelet(self, worker: Host) -> None:
        config = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "clusterDNS": [self._control.address],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            # The lease is renewed after a quarter of this.
            "nodeLeaseDurationSeconds": NODE_GRACE_SECONDS // 2,
            # Only the test's private network reaches the kubelet.
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            # The kubelet must take the machine as it is.
            "protectKernelDefaults": True,
            "makeIPTablesUtilChains": False,
            "failSwapOn": False,
            "oomScoreAdj": 0,
            "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
            "volumePluginDir": "/run/volume-plugins",
            # A disk that is nearly full must evict no pod, and no image, which could not be pulled again.
            "evictionHard": {"memory.available": "64Mi"},
            "imageGCHighThresholdPercent": 100,
        }
        file = worker.write("kubelet.json", config)
        worker.start("kubelet", *flags(config=file, kubeconfig=self._kubeconfig, node_ip=worker.address))


@contextmanager
def running_cluster(directory: Path, images: list[Path]) -> Iterator[Cluster]:
    """A cluster without workers. The calling thread is on its network, and on no other, until the context ends."""
    with private_network(), cgroups.cluster_group() as group, ExitStack() as cleanup:
        yield Cluster(directory, images, group, cleanup)
