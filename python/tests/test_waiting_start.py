"""Starts that wait for DNS or for other nodes, in programs that set up no logging."""

import os
import signal
import subprocess
import sys

import pytest
from instances import Instances, cluster_of, until


def start(service: Instances, n: int, **settings: object) -> "subprocess.Popen[str]":
    # A shell's background job inherits an ignored SIGINT, and Python then installs no handler.
    program = f"""
import signal, distkv
signal.signal(signal.SIGINT, signal.default_int_handler)
distkv.open({str(service.dir(n))!r}, **{service.settings(n) | settings!r}).close()
"""
    process = subprocess.Popen([sys.executable, "-c", program], stderr=subprocess.PIPE, text=True, env=service.env)
    service.enter_context(process)
    service.callback(process.kill)
    return process


def warning(process: "subprocess.Popen[str]", text: str, never: str | None = None) -> str:
    assert process.stderr
    for line in process.stderr:
        assert not (never and never in line), line
        if "is waiting for" in line and text in line:
            return line
    pytest.fail(f"no warning has {text!r}")


def block_lookups(service: Instances, records: str = "records") -> None:
    """Each lookup then lasts until a writer opens the file."""
    service.publish([], records)
    (service.root / records).unlink()
    os.mkfifo(service.root / records)


def test_workers_name_the_crashed_instances_that_block_a_bootstrap(service: Instances) -> None:
    service.publish(range(3))
    settings = {"shared": True, "join": service.name, "bootstrap_expect": 1}
    host = start(service, 0, **settings)
    until((service.dir(0) / "identity.json").exists)
    worker = start(service, 0, **settings)
    line = warning(host, "delete those instances", never="shared store")
    assert f"({service.ip(1)})" in line
    assert f"({service.ip(2)})" in line
    assert str(service.dir(0)) in warning(worker, "shared store")
    service.publish([0])
    assert (host.wait(), worker.wait()) == (0, 0)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("shared", [False, True])
def test_a_signal_ends_a_start_without_a_time_limit(service: Instances, shared: bool, number: int) -> None:
    peers = [service.address(n) for n in range(3)]
    settings = {"shared": shared, "join": [], "peers": peers, "ephemeral": True, "allow_plaintext": True}
    settings["http_listen"] = f"{service.ip(0)}:0"
    host = start(service, 0, **settings)
    warning(host, "other nodes")
    workers = [start(service, 0, **settings)] if shared else []
    for worker in workers:
        warning(worker, "shared store")
    for process in [*workers, host]:
        process.send_signal(number)
        assert process.wait(60) == -number


def test_a_restart_without_a_quorum_names_the_missing_members(service: Instances) -> None:
    for node in service.three():
        node.close()
    assert service.address(1) in warning(start(service, 0), "quorum")


def test_a_hanging_lookup_is_named_and_creates_no_cluster(
    service: Instances, capfd: pytest.CaptureFixture[str]
) -> None:
    block_lookups(service)
    process = start(service, 0, join=service.name, bootstrap=True, bootstrap_expect=None)
    assert service.run("get", "key", "--timeout=1", "--endpoints", service.name).wait() == 1
    assert "DNS lookup" in capfd.readouterr().err
    assert service.name in warning(process, "DNS lookup")


def test_one_answer_is_enough_while_later_lookups_hang(service: Instances) -> None:
    nodes = []
    for n in range(2):
        block_lookups(service, f"records {n}")
        nodes.append(service.serve(n, "--join", service.name, "--bootstrap-expect=2", records=f"records {n}"))
        (service.root / f"records {n}").write_text(f"{service.ip(0)}\n{service.ip(1)}\n")
    assert len({cluster_of(node) for node in nodes}) == 1
