"""Drives the programs that a release has in several languages."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import distkv
from builds import Release, since
from processes import TIMEOUT, run, spawn, wait_until

# Conformance scripts mostly wait for timers, so more processes than cores still save time.
SHARDS = 4


def documented_files(release: Release, language: str) -> dict[str, str]:
    """Returns the named code blocks of the language's manual, by file name."""
    page = (release.source / f"docs/{language}.md").read_text()
    blocks = re.findall(rf"^```{language} (\S+)\n(.*?)^```", page, re.DOTALL | re.MULTILINE)
    return {Path(name).name: code for name, code in blocks}


def with_lifted_restrictions(script: str) -> str:
    """Expects the keys of the prefix from the two scans that a release refused for having both a prefix and a range."""
    parsed = json.loads(script)
    lifted = [{"prefix": "b", "start": "b"}, {"prefix": "b", "end": "c"}]
    steps = [step for step in parsed["steps"] if step.get("call") == "scan" and step.get("with") in lifted]
    for step in steps:
        del step["fails"]
        step["gives"] = {"count": 4}
    return json.dumps(parsed) if steps else script


def check_conformance(release: Release, directory: Path, *runner: object, **options: Any) -> None:
    """Runs all of the release's conformance scripts."""
    # The Swift chroot cannot see the cache, so the scripts are copied.
    names = []
    for script in sorted((release.source / "tests/conformance/scripts").glob("*.json")):
        (directory / script.name).write_text(with_lifted_restrictions(script.read_text()))
        names.append(script.stem)

    def run_shard(index: int) -> str:
        return run(*runner, directory, *names[index::SHARDS], cwd=directory, **options)

    with ThreadPoolExecutor(SHARDS) as pool:
        output = "".join(pool.map(run_shard, range(SHARDS)))
    assert "ok values thin" in output, output
    assert set(re.findall(r"^(?:ok|skipped) (\w+)", output, re.MULTILINE)) == set(names), output


def give_jobs_as_keys(client: distkv.Client, language: str) -> None:
    client.put_many({f"job/{index}": "open" for index in range(3)})
    client.put("start", "now")
    done = [f"done by {language}".encode()] * 3
    wait_until(lambda: [value for _, value in client.scan(prefix="job/")] == done, f"the {language} worker's jobs")
    # Workers of the first release wait for "start", and those of the second run until "stop".
    client.put("stop", "now")


def give_queued_jobs(client: distkv.Client, language: str) -> None:
    queue = client.queue("jobs")
    for index in range(3):
        queue.put(str(index))
    done = [language.encode()] * 3
    wait_until(lambda: [value for _, value in client.scan(prefix="done/")] == done, f"the {language} worker's jobs")
    queue.put("stop")


def check_worker(release: Release, language: str, directory: Path, *worker: object, **options: Any) -> None:
    """Has a worker of examples/polyglot complete three jobs."""
    log = directory / "worker.log"
    with (
        log.open("w") as file,
        spawn(*worker, directory / "worker", stdout=file, stderr=subprocess.STDOUT, **options) as process,
    ):

        def wait_for_output(pattern: str) -> re.Match[str]:
            wait_until(lambda: process.poll() is not None or re.search(pattern, log.read_text()), f"{pattern} in {log}")
            match = re.search(pattern, log.read_text())
            assert match, log.read_text()
            return match

        with distkv.connect(wait_for_output(r"listen=(\S+) ")[1], timeout=60) as client:
            give_jobs = give_queued_jobs if release.commit in since("0ac056ba") else give_jobs_as_keys
            give_jobs(client, language)
            wait_for_output(re.escape(f"{language} did 3 jobs"))
        process.communicate(timeout=TIMEOUT)
        assert process.returncode == 0, log.read_text()
