"""Checks the unit, the manifest and the Dockerfile, and runs their commands with local paths and addresses."""

import json
import os
import re
import shlex
import signal
import sys
import tomllib
from urllib.parse import parse_qsl, urlsplit

import distkv
import pytest
import yaml
from conftest import HttpEndpoint
from processes import require, run, run_unchecked, spawn, wait_until


@pytest.fixture
def manifest(examples):
    return {item["kind"]: item for item in yaml.safe_load_all((examples / "kubernetes.yaml").read_text())}


@pytest.fixture
def embedded(examples):
    items = yaml.safe_load_all((examples / "kubernetes-embedded.yaml").read_text())
    return {f"{item['kind']}/{item['metadata']['name']}": item["spec"] for item in items}


@pytest.fixture
def job(examples):
    """The pod of the Job that creates the archive."""
    return yaml.safe_load((examples / "kubernetes-create-archive.yaml").read_text())["spec"]["template"]


def expand(text, environment):
    return re.sub(r"\$\((\w+)\)", lambda match: environment[match[1]], text)


def environment_of(container, namespace="test", pod=""):
    fields = {"metadata.name": pod, "metadata.namespace": namespace, "spec.nodeName": "worker-1.internal"}
    environment = {}
    for variable in container["env"]:
        value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        environment[variable["name"]] = expand(value, environment)
    return environment


def command_of(container):
    return [expand(word, environment_of(container)) for word in container["command"]]


def location_of(container, namespace="test"):
    """Returns the directory and the settings in a container's STORE_URL."""
    url = urlsplit(environment_of(container, namespace)["STORE_URL"])
    assert (url.scheme, url.netloc) == ("distkv", "")
    return url.path, dict(parse_qsl(url.query, strict_parsing=True))


def mount_secret(binary, directory):
    """Lays out a new secret as the kubelet does, behind the links that let it replace all files at once."""
    (directory / "..version").mkdir(parents=True)
    run(binary, "secret", "new", directory / "..version/shop")
    (directory / "..data").symlink_to("..version")
    (directory / "shop").symlink_to("..data/shop")


def run_hook(container, directory):
    """Runs the preStop hook with the `distkv` command that the wheel installs."""
    original, _ = location_of(container)
    hook = container["lifecycle"]["preStop"]["exec"]["command"]
    path = f"{os.path.dirname(sys.executable)}:{os.defpath}"
    return run_unchecked(*(word.replace(original, shlex.quote(str(directory))) for word in hook), env={"PATH": path})


def serve_locally(node, arguments, environment, addresses):
    """Starts a node as an example does, and returns its variables.

    An address or path without a local replacement is a KeyError.
    """
    local = addresses | {
        "/var/lib/distkv": node.directory,
        "/var/lib/distkv/data": node.directory / "data",
        "/etc/distkv/tls": node.tls,
    }

    def localize(text):
        return re.sub(r"[^=,]*[:/][^=,]*", lambda match: str(local[match[0]]), text)

    command, *flags = map(localize, arguments)
    assert command == "serve"
    node.directory.mkdir()
    variables = {name: localize(value) for name, value in environment.items()}
    with pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(name, value)
        node.serve(node.binary, *flags, "--disk-reserve=0")
    return variables


def assert_serves_and_stops(cluster):
    cluster.wait_healthy()
    cluster.cli("put", "key", "value")
    wait_until(lambda: all(node.metric("members") == 3 for node in cluster.nodes), "three members")
    for node in cluster.nodes:
        node.stop()
        assert any(node.directory.iterdir())


def test_systemd_accepts_the_unit(examples, node, tmp_path):
    require("systemd-analyze")
    unit = tmp_path / "distkv.service"
    unit.write_text((examples / unit.name).read_text().replace("/usr/local/bin/distkv", f'"{node.binary}"'))
    result = run_unchecked("systemd-analyze", "verify", unit)
    assert result.returncode == 0, result.stderr
    # An unknown directive is only a warning.
    assert unit.name not in result.stderr


def test_the_units_command_forms_a_cluster(examples, cluster):
    def assignments(name):
        return dict(re.findall(r"^(\w+)=(.*)$", (examples / name).read_text(), re.MULTILINE))

    _, *arguments = shlex.split(assignments("distkv.service")["ExecStart"])
    addresses = {}
    for number, node in enumerate(cluster.nodes, 1):
        addresses |= {f"10.0.0.{number}:7400": node.address, f"10.0.0.{number}:7480": node.http.address}
    for number, node in enumerate(cluster.nodes, 1):
        environment = assignments("distkv.env")
        for name in "DISTKV_LISTEN", "DISTKV_HTTP_LISTEN":
            environment[name] = environment[name].replace("10.0.0.1", f"10.0.0.{number}")
        serve_locally(node, arguments, environment, addresses)
    assert_serves_and_stops(cluster)


def test_the_statefulsets_command_forms_a_cluster(manifest, cluster):
    [container] = manifest["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    live, ready = (container[probe]["httpGet"] for probe in ("livenessProbe", "readinessProbe"))
    assert live["port"] == ready["port"] == "http"
    pods = {f"distkv-{i}.distkv.test.svc:{ports['grpc']}": node.address for i, node in enumerate(cluster.nodes)}

    def start_pod(index):
        node = cluster.nodes[index]
        environment = environment_of(container, pod=f"distkv-{index}")
        arguments = [expand(word, environment) for word in container["args"]]
        own = {f"0.0.0.0:{ports['grpc']}": node.address, f"0.0.0.0:{ports['http']}": node.http.address}
        variables = serve_locally(node, arguments, environment, pods | own)
        wait_until(lambda: node.process.poll() is not None or node.http.status(live["path"]) == 200, "liveness")
        assert node.process.poll() is None, node.log.read_text()
        return variables

    # A pod that waits for its peers is live, but not ready.
    variables = start_pod(0)
    assert cluster.nodes[0].http.status(ready["path"]) == 503
    start_pod(1)
    start_pod(2)
    wait_until(lambda: all(node.http.status(ready["path"]) == 200 for node in cluster.nodes), "readiness")
    # `kubectl exec` gives a command the container's variables.
    run(cluster.nodes[0].binary, "health", "--wait=60", env=variables)
    assert_serves_and_stops(cluster)
    lines = [line for node in cluster.nodes for line in node.log.read_text().splitlines()]
    assert [json.loads(line) for line in lines if not line.startswith("ready node=")]


def test_the_manifest_is_consistent(manifest):
    service, budget, statefulset = (
        manifest[kind]["spec"] for kind in ("Service", "PodDisruptionBudget", "StatefulSet")
    )
    pod = statefulset["template"]
    [container] = pod["spec"]["containers"]
    for selector in service["selector"], budget["selector"]["matchLabels"], statefulset["selector"]["matchLabels"]:
        assert selector == pod["metadata"]["labels"]
    assert statefulset["serviceName"] == manifest["Service"]["metadata"]["name"]
    assert [port["port"] for port in service["ports"]] == [port["containerPort"] for port in container["ports"]]
    volumes = pod["spec"]["volumes"] + [claim["metadata"] for claim in statefulset["volumeClaimTemplates"]]
    assert {mount["name"] for mount in container["volumeMounts"]} == {volume["name"] for volume in volumes}
    # Bootstrapping needs all of these.
    assert service["publishNotReadyAddresses"]
    assert statefulset["podManagementPolicy"] == "Parallel"
    assert f"--bootstrap-expect={statefulset['replicas']}" in container["args"]


def test_the_deployments_command_forms_a_cluster(examples, embedded, job, cluster, tmp_path):
    [container] = embedded["Deployment/shop"]["template"]["spec"]["containers"]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    live, ready = (container[probe]["httpGet"] for probe in ("livenessProbe", "readinessProbe"))
    assert live["port"] == ready["port"] == "http"
    _, settings = location_of(container)
    mount_secret(cluster.nodes[0].binary, tmp_path / "secret")
    program, *arguments = command_of(job["spec"]["containers"][0])
    arguments[arguments.index(settings["archive"])] = tmp_path / "archive"
    run(sys.executable, "-m", program, *arguments)

    def start_pod(node):
        web = HttpEndpoint()
        local = {
            f"0.0.0.0:{ports[container['startupProbe']['httpGet']['port']]}": web.address,
            f"shop-peers.test.svc:{ports['grpc']}": cluster.endpoints,
            "/run/secrets/shop": tmp_path / "secret",
            "/var/backups/distkv/archive": tmp_path / "archive",
        }
        query = "&".join(
            f"{name}={local[text] if re.search('[:/]', text) else text}" for name, text in settings.items()
        )
        query += f"&listen={node.address}&http_listen={node.http.address}"  # the pods share one machine
        environment = {"STORE_URL": f"distkv://{node.directory}?{query}&disk_reserve=0"}
        command = [re.sub(r"(?<=--bind=).*", lambda match: local[match[0]], word) for word in container["command"]]
        node.process = node.cleanup.enter_context(spawn(sys.executable, "-Bm", *command, env=environment, cwd=examples))
        wait_until(lambda: node.process.poll() is not None or node.http.status(ready["path"]), "the node's start")
        assert node.process.poll() is None
        return web

    first, *others = cluster.nodes
    sites = [start_pod(first)]
    assert first.http.status(ready["path"]) == 503
    assert first.http.status(live["path"]) == 200
    sites += map(start_pod, others)
    wait_until(lambda: all(node.http.status(ready["path"]) == 200 for node in cluster.nodes), "readiness")
    assert [site.get("/") for site in sites] == [(200, f"{visits}\n") for visits in (1, 2, 3)]
    # The last pod has a quorum only if the others have drained: one by the hook, and one by SIGTERM.
    hooked, terminated = others
    hook = run_hook(container, hooked.directory)
    assert hook.returncode == 0, hook.stderr
    assert sites[1].get("/") == (200, "4\n")
    os.killpg(hooked.process.pid, signal.SIGKILL)
    terminated.process.terminate()
    assert terminated.process.wait(60) == 0
    assert sites[0].get("/") == (200, "5\n")


def test_a_failed_drain_fails_the_hook(embedded, tmp_path):
    [container] = embedded["Deployment/shop"]["template"]["spec"]["containers"]
    with distkv.open(tmp_path / "data", shared=True, disk_reserve=0):
        hook = run_hook(container, tmp_path / "data")
    assert hook.returncode != 0
    assert "ephemeral" in hook.stderr


def test_the_deployment_is_consistent(examples, embedded):
    deployment, peers, web = (embedded[name] for name in ("Deployment/shop", "Service/shop-peers", "Service/shop"))
    pod, labels = deployment["template"]["spec"], deployment["template"]["metadata"]["labels"]
    [container] = pod["containers"]
    directory, settings = location_of(container)
    spread = [constraint["labelSelector"] for constraint in pod["topologySpreadConstraints"]]
    for selector in deployment["selector"], embedded["PodDisruptionBudget/shop"]["selector"], *spread:
        assert selector["matchLabels"] == labels
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    for service in peers, web:
        assert service["selector"] == labels
        assert all(ports[port["name"]] == port["port"] for port in service["ports"])

    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"]}
    assert "emptyDir" in mounts[directory.rpartition("/")[0]]
    assert settings["peers"].endswith(f":{ports['grpc']}")
    assert ports[container["readinessProbe"]["httpGet"]["port"]] == ports["grpc"] + 80
    claim = mounts[settings["archive"].rpartition("/")[0]]["persistentVolumeClaim"]["claimName"]
    assert embedded[f"PersistentVolumeClaim/{claim}"]["accessModes"] == ["ReadWriteMany"]
    secret = mounts[settings["secret_file"]]["secret"]["secretName"]
    assert f"secret generic {secret} --from-file " in (examples / "../../docs/kubernetes.md").read_text()
    assert not any("subPath" in mount for mount in container["volumeMounts"])

    # Peers must find unready pods, and requests must not.
    assert peers["clusterIP"] == "None"
    assert peers["publishNotReadyAddresses"]
    assert "publishNotReadyAddresses" not in web
    assert deployment["replicas"] >= int(settings.get("bootstrap_expect", 3))
    assert deployment["strategy"]["rollingUpdate"]["maxUnavailable"] == 0

    # Nothing ends a pod that waits for its peers.
    assert "start_timeout" not in settings
    assert container["startupProbe"]["failureThreshold"] == 2**31 - 1

    # No machine gets two of the three replicas.
    [constraint] = pod["topologySpreadConstraints"]
    assert (constraint["minDomains"], constraint["maxSkew"], constraint["whenUnsatisfiable"]) == (3, 1, "DoNotSchedule")
    assert settings["zone"] == "worker-1.internal"
    assert settings["cluster_name"] != location_of(container, "staging")[1]["cluster_name"]

    # Neither gunicorn nor Kubernetes may kill a draining node.
    graceful = int(re.search(r"--graceful-timeout=(\d+)", " ".join(container["command"]))[1])
    pause = int(re.search(r"sleep (\d+)", container["lifecycle"]["preStop"]["exec"]["command"][-1])[1])
    drain, grace = int(settings["drain_timeout"].removesuffix("s")), pod["terminationGracePeriodSeconds"]
    assert drain + 5 <= graceful
    assert max(pause, drain) + graceful + 5 <= grace
    # A new pod waits for an old one that does not drain for at most two drain timeouts and 15 s.
    # A kill takes 5 s to notice.
    assert grace + 5 <= 2 * drain + 15


def test_only_the_job_creates_the_deployments_archive(embedded, job):
    pod = embedded["Deployment/shop"]["template"]["spec"]
    [container] = pod["containers"]
    [creator] = job["spec"]["containers"]
    _, settings = location_of(container)
    name = f"--cluster-name={settings['cluster_name']}"
    assert command_of(creator) == ["distkv", "archive", "create", settings["archive"], name]
    assert creator["image"] == container["image"]
    assert job["spec"]["securityContext"] == pod["securityContext"]
    assert all(mount in container["volumeMounts"] for mount in creator["volumeMounts"])
    assert all(volume in pod["volumes"] for volume in job["spec"]["volumes"])
    # With the service's labels, `peers` would list the Job's pod.
    assert "metadata" not in job
    assert "initContainers" not in pod
    assert not any(item.startswith("Job/") for item in embedded)


def test_the_dockerfile_matches_the_workspace_and_manifest(examples, manifest):
    dockerfile = (examples / "Dockerfile").read_text()
    workspace = tomllib.loads((examples / "../../Cargo.toml").read_text())["workspace"]
    package = tomllib.loads((examples / "../../kvcore/cli/Cargo.toml").read_text())["package"]
    security = manifest["StatefulSet"]["spec"]["template"]["spec"]["securityContext"]
    assert f"FROM rust:{workspace['package']['rust-version']}-" in dockerfile
    assert f"-p {package['name']} " in dockerfile
    assert f"USER {security['runAsUser']}:{security['runAsGroup']}\n" in dockerfile
    assert re.search(r"apt-get install .* ca-certificates", dockerfile.rpartition("\nFROM ")[2])


def test_the_cert_manager_example_names_the_advertised_hosts(examples, manifest):
    manual = (examples / "../../docs/reference/security.md").read_text()
    certificate = yaml.safe_load(re.search(r"apiVersion: cert-manager[^`]*", manual)[0])["spec"]
    pod = manifest["StatefulSet"]["spec"]["template"]["spec"]
    [domain] = (variable["value"] for variable in pod["containers"][0]["env"] if variable["name"] == "DOMAIN")
    assert "*." + domain.replace("$(NAMESPACE)", "default") in certificate["dnsNames"]
    assert certificate["secretName"] == pod["volumes"][0]["secret"]["secretName"]
