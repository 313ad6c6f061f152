"""Commands give a release's exit codes, data output and JSON keys, with the old and the new client on new nodes."""

import json
import re
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import distkv
import pytest
from builds import NEW_BINARY, Release, since
from cli_help import interface, recorded_interface
from nodes import Cluster, certificates
from processes import TIMEOUT, run, run_unchecked, spawn, wait_until

# Scripts parse the output of these commands, so it must stay identical; JSON objects may gain keys.
DATA_COMMANDS = [
    "put a 1",
    "put a 2 --if-revision 1 --json",
    "put b - --if-absent",
    "load input.tsv --format tsv --batch 1 --resume --json",
    "get a",
    "get a --revision --lease",
    "get a --json --consistency linearizable --prefer nearest",
    "get binary --json",
    "scan",
    "scan --json",
    "scan --prefix b --keys-only --consistency stale",
    "scan --start a --end c --reverse --limit 2 --lease --prefer leader",
    "dump --format tsv --prefix b --lease --prefer nearest",
    "dump backup --resume --json --consistency linearizable",
    "delete a --if-revision 2 --json",
    "delete a",
    "delete b",
    "load backup",
    "pause --json",
    "resume --json",
    "tune --moves-per-node 4 --move-rate 32MiB --dead-node-timeout 600 --max-dead-fraction 0.6 --json",
]
FAILING_COMMANDS = ["get absent", "put a 3 --if-absent", "delete a --if-revision 99", "load absent", "get --unknown"]
# Added by e09bf78.
SECOND_DATA_COMMANDS = [
    "get b --raw",
    "commit --if-absent c --if-empty-prefix none/ --if-empty-range x y --put c 1 --put d 2 --delete b",
    "increment c 5",
    "increment c --json",
    "count c",
    "count c --json",
    "put e 1 --ttl 1h",
    "ttl e --set 2h",
    "ttl e --clear",
    "ttl e",
    "delete-prefix d --json",
    "load input.csv --header --key-column id --value-column name --dry-run --json",
    "load input.csv --header --key-column id --value-column name",
    "lock job --ttl 30 -- echo held",
    "dump --format tsv",
]
SECOND_FAILING_COMMANDS = ["commit --if-absent c --put c 1", "increment binary", "ttl absent", "lock job -- false"]
# Added by 0ac056ba.
THIRD_DATA_COMMANDS = [
    "increment hits --ttl 1h",
    "increment hits --keep-ttl=true --json",
    "delete-prefix hits --keep-locks --json",
    "lock job --label nightly -- echo held",
    "colocate order/ --segments 1 --json",
    "colocations",
    "queue stats mail --json",
]
THIRD_FAILING_COMMANDS = ["colocate order/ --segments 2", "queue run mail --try -- true", "break-lock absent"]
# Added by 9a82615f.
FOURTH_DATA_COMMANDS = ["delete-prefix _ --keep-jobs --yes --json", "queue requeue mail --all --json"]
FOURTH_FAILING_COMMANDS = ["queue work mail -- ./absent", "queue put mail value --lines"]

Observations = dict[str, set[str]]


def json_schema(value: object, path: str = "") -> Iterator[str]:
    """Yields the path of every key, and the type of every value that is not null."""
    yield path
    if value is not None:
        yield f"{path}: {type(value).__name__}"
    if isinstance(value, dict):
        for key, item in value.items():
            yield from json_schema(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from json_schema(item, f"{path}[]")


def with_flags(command: str, *flags: str) -> list[str]:
    """Splits a command, and adds flags before the program that it runs, if any."""
    own, separator, program = command.partition(" -- ")
    return [*own.split(), *flags, *(separator + program).split()]


def observe_data_commands(release: Release, client: Path, server: Path, directory: Path) -> Observations:
    observed = {}
    commands = DATA_COMMANDS + FAILING_COMMANDS
    if release.commit in since("e09bf78"):
        commands += SECOND_DATA_COMMANDS + SECOND_FAILING_COMMANDS
    if release.commit in since("0ac056ba"):
        commands += THIRD_DATA_COMMANDS + THIRD_FAILING_COMMANDS
    if release.commit in since("9a82615f"):
        commands += FOURTH_DATA_COMMANDS + FOURTH_FAILING_COMMANDS
    succeeding = DATA_COMMANDS + SECOND_DATA_COMMANDS + THIRD_DATA_COMMANDS + FOURTH_DATA_COMMANDS
    with Cluster(directory, 1) as cluster:
        cluster.bootstrap(server)
        (directory / "input.tsv").write_text("binary\t\\xff\\t\n\\xfe\tvalue\n")
        (directory / "input.csv").write_text('name,id\n"Lovelace, Ada",user/1\n')
        for command in commands:
            arguments = with_flags(command, "--endpoints", cluster.endpoints, "--timeout=60")
            result = run_unchecked(client, *arguments, cwd=directory, stdin="from stdin")
            assert (result.returncode == 0) == (command in succeeding), result
            observed[command] = {f"exit code {result.returncode}"}
            if command in succeeding and not result.stderr:
                observed[command].add("nothing on stderr")
            if "--json" in command:
                objects = result.stdout.splitlines() if command.startswith("scan") else [result.stdout]
                for index, text in enumerate(objects):
                    observed[command] |= {f"object {index}: {item}" for item in json.loads(text).items()}
            else:
                observed[command].add(result.stdout)
    return observed


def observe_admin_commands(release: Release, client: Path, server: Path, directory: Path) -> Observations:
    observed = {}
    with Cluster(directory) as cluster:
        cluster.bootstrap(server)
        first, second, third = cluster.nodes

        def call(*arguments: object) -> str:
            return run(client, *arguments, "--endpoints", first.address, "--timeout=60")

        def record(*arguments: str) -> None:
            observed[arguments[0]] = set(json_schema(json.loads(call(*arguments, "--json"))))

        call("put", "key", "value")
        call("status", "--watch")
        record("status")
        record("members")
        record("ring")
        record("plan", "--with-node=2:east", "--without-node", third.address)
        record("transfer", "0", second.address)
        if release.commit in since("e09bf78"):
            record("health", "--wait=120")
            record("ok-to-stop", third.address, "--wait=120")
        if release.commit in since("9a82615f"):
            call("pause")
            call("leave", third.address, "--no-wait")
            observed["leave --cancel"] = set(
                json_schema(json.loads(call("leave", third.address, "--cancel", "--json")))
            )
            call("resume")
            cluster.wait_settled()
        third.stop(signal.SIGKILL)
        record("remove", third.address, "--force")
        record("leave", second.address, "--wait=120")
        first.stop()
        for command in ("verify", "inspect"):
            observed[command] = set(json_schema(json.loads(run(server, command, first.directory, "--json"))))
    return observed


def observe_tls_node(client: Path, server: Path, directory: Path) -> Observations:
    """Runs the commands for access control, watches, splits and backups."""
    observed = {}
    with Cluster(directory, 1) as cluster:
        node = cluster.nodes[0]
        certs = certificates(client, directory / "certs", node.address)
        node.start(server, f"--tls-dir={certs / 'node'}", "--partitions=2")
        node.wait_ready()
        connection = ("--endpoints", node.address, "--timeout=60", f"--tls-dir={certs / 'root'}")

        def call(command: str) -> str:
            return run(client, *command.split(), *connection, cwd=directory)

        def record(command: str, output: str) -> None:
            observed[command] = set(json_schema(json.loads(output)))

        for command in ("role add app", "role grant app read app/", "user add alice", "user grant alice app"):
            call(command)
        call("put app/key value --ttl=1h")
        token = (f"--token={call('token create alice').strip()}", f"--tls-ca={certs / 'root/ca.crt'}")
        assert cluster.cli(client, "get", "app/key", "--raw", *token) == "value"
        call("upgrade finalize")
        for command in ("user list", "role list", "ttl app/key", "upgrade status", "split 0", "partitions", "backup b"):
            record(command, call(f"{command} --json"))
        (alice,) = (user for user in json.loads(call("user list --json")) if user["name"] == "alice")
        call(f"token revoke {alice['tokens'][0]}")
        for command in ("user revoke alice app", "user remove alice", "role revoke app app/", "role remove app"):
            call(command)

        events = directory / "events"
        watch = ("watch", "--prefix=app/", "--initial", "--json")
        with events.open("w") as file, spawn(client, *watch, *connection, stdout=file):
            wait_until(lambda: "\n" in events.read_text(), "an event")
        record("watch", events.read_text().splitlines()[0])

        node.stop()
        for command in ("verify b", "restore b --data-dir=restored", "salvage n0 --out=salvaged"):
            record(command, run(server, *command.split(), "--json", cwd=directory))
    return observed


def observe_queue_commands(client: Path, server: Path, directory: Path) -> Observations:
    observed = {}
    with Cluster(directory, 1) as cluster:
        cluster.bootstrap(server)
        job = json.loads(cluster.cli(client, "queue", "put", "mail", "first", "--json"))["id"]
        delayed = cluster.cli(client, "queue", "put", "mail", "later", "--delay=1h").strip()
        for command, succeeds in [
            ("queue run mail --wait=60 --max-attempts=1 -- false", False),
            ("queue dead mail", True),
            ("queue dead mail --limit=1 --json", True),
            ("queue requeue mail JOB --json", True),
            ("queue run mail --wait=60 --ttl=60 -- cat", True),
            ("queue delete mail DELAYED --json", True),
        ]:
            line = command.replace("JOB", job).replace("DELAYED", delayed)
            result = run_unchecked(client, *with_flags(line, "--endpoints", cluster.endpoints, "--timeout=60"))
            assert (result.returncode == 0) == succeeds, result
            # Ids and times differ between runs.
            output = re.sub(r'("died_at_ms": *)\d+', r"\g<1>0", result.stdout.replace(job, "JOB"))
            items = map(str, json.loads(output).items()) if "--json" in command else [output]
            observed[command] = {f"exit code {result.returncode}", *items}
    return observed


def observe_worker_commands(client: Path, server: Path, directory: Path) -> Observations:
    """Adds jobs in bulk and with a deduplication key, and has a worker fail one of them."""
    with Cluster(directory, 1) as cluster:
        cluster.bootstrap(server)

        def call(command: str, stdin: str = "") -> str:
            return cluster.cli(client, "queue", *command.split(), stdin=stdin)

        assert len(call("put mail --lines", "good 1\ngood 2\n").splitlines()) == 2
        assert call("put mail bad --key=k --window=1h") == call("put mail other --key=k")
        observed = {"queue list": set(json_schema(json.loads(call("list --json"))))}
        work = with_flags(
            "queue work mail --max-attempts=1 -- grep good", "--endpoints", cluster.endpoints, "--timeout=60"
        )
        log = directory / "output"
        with log.open("w") as file, spawn(client, *work, stdout=file) as worker:
            wait_until(lambda: call("dead mail"), "the last job to fail")
            worker.terminate()
            assert worker.wait(TIMEOUT) == 0
        assert log.read_text() == "good 1\ngood 2\n"
        observed["queue dead"] = set(json_schema(json.loads(call("dead mail --json"))))
        _, attempts, value, _, error = call("dead mail --errors").rstrip("\n").split("\t")
        assert (attempts, value, bool(error)) == ("1", "bad", True)
        observed["queue requeue --all"] = {call("requeue mail --all")}
    return observed


def observe_incident_commands(client: Path, server: Path, directory: Path) -> Observations:
    """Runs the commands that find and limit a client, while one holds a lease and a lock."""
    observed = {}
    with Cluster(directory, 1) as cluster:
        node = cluster.nodes[0]
        certs = certificates(client, directory / "certs", node.address)
        node.start(server, f"--tls-dir={certs / 'node'}", "--partitions=2")
        node.wait_ready()
        connection = ("--endpoints", node.address, "--timeout=60", f"--tls-dir={certs / 'root'}")

        def call(command: str, *arguments: str) -> str:
            return run(client, *command.split(), *arguments, *connection, cwd=directory)

        def record(command: str, *arguments: str) -> Any:
            output = json.loads(call(command, *arguments, "--json"))
            observed[f"incident: {command}"] = set(json_schema(output))
            return output

        for command in ("colocate app/ --segments=1", "put app/1/key value", "backup b", "user add alice"):
            call(command)
        call("quota rate alice 100")
        call("quota size logs/ 1GiB")
        for command in ("colocations", "quota list", "du", "compact", "restore b --prefix=app/ --overwrite"):
            record(command)
        # Whether the lists have rows depends on what is sampled.
        observed["top"] = set(json.loads(call("top --for=0.1 --json")))
        with distkv.connect(node.address, tls_dir=certs / "root", timeout=60) as holder:
            with holder.lease(600) as lease:
                holder.put("worker", "up", lease=lease)
                record("revoke-leases", record("leases")["leases"][0]["id"])
            with holder.lock("job", ttl=600, label="nightly"):
                record("locks")
                record("break-lock job")
            record("disconnect", record("clients")["connections"][0]["client"])
        run(client, "certs", "revoke", "alice", "--ca=ca", cwd=certs)
    return observed


def observe(release: Release, client: Path, server: Path, directory: Path) -> Observations:
    observed = observe_data_commands(release, client, server, directory / "data")
    observed |= observe_admin_commands(release, client, server, directory / "admin")
    if release.commit in since("e09bf78"):
        observed |= observe_tls_node(client, server, directory / "tls")
    if release.commit in since("0ac056ba"):
        observed |= observe_queue_commands(client, server, directory / "queues")
        observed |= observe_incident_commands(client, server, directory / "incidents")
    if release.commit in since("9a82615f"):
        observed |= observe_worker_commands(client, server, directory / "workers")
        certs = certificates(client, directory / "certs")
        run(client, "certs", "crl", "--ca=ca", cwd=certs)
        observed["certs crl"] = {file.name for file in (certs / "ca").iterdir()}
    return observed


def test_recorded_flags_are_complete(release: Release) -> None:
    assert recorded_interface(release.commit) == interface(release.binary)


@pytest.fixture(scope="module")
def expected(release: Release, tmp_path_factory: pytest.TempPathFactory) -> Observations:
    return observe(release, release.binary, release.binary, tmp_path_factory.mktemp("released"))


@pytest.mark.parametrize("client", ["old", "new"])
def test_output_with_new_nodes(release: Release, expected: Observations, client: str, tmp_path: Path) -> None:
    actual = observe(release, release.binary if client == "old" else NEW_BINARY, NEW_BINARY, tmp_path)
    missing = {command: difference for command in expected if (difference := expected[command] - actual[command])}
    assert missing == {}


@pytest.mark.parametrize("command", ["completion bash", "completion zsh", "completion fish", "man", "--version"])
def test_local_command_runs(command: str) -> None:
    assert "distkv" in run(NEW_BINARY, *command.split())
