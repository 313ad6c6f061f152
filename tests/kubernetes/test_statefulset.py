"""Starts the example StatefulSet as examples/deploy/README.md says."""

from commands import run, wait_until
from namespace import read_example


def test_statefulset(namespace, program):
    resources = read_example("kubernetes.yaml")
    [spec] = (resource["spec"] for resource in resources if resource["kind"] == "StatefulSet")
    pods = [f"distkv-{index}" for index in range(spec["replicas"])]
    user = spec["template"]["spec"]["securityContext"]["runAsUser"]
    for pod in pods:
        namespace.provide_volume(f"data-{pod}", "ReadWriteOnce", user)
    ca = namespace.directory / "ca"
    tls = namespace.directory / "tls"
    run(program, "certs", "ca", ca)
    run(program, "certs", "node", *(f"{pod}.distkv.{namespace.name}.svc" for pod in pods), "--ca", ca, "--out", tls)
    namespace.kubectl("create", "secret", "generic", "distkv-tls", "--from-file", tls)
    namespace.apply(*resources)
    wait_until(lambda: sum(pod.is_ready for pod in namespace.pods("distkv")) == len(pods), "the pods to be ready")

    namespace.kubectl("exec", "distkv-0", "--", "distkv", "health", "--wait=120")
    namespace.kubectl("exec", "distkv-1", "--", "distkv", "put", "city", "Vienna")
    assert namespace.kubectl("exec", "distkv-2", "--", "distkv", "get", "city").strip() == "Vienna"
