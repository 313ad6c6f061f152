"""Processes on the release's library and on the new one share a directory, and each takes over from the other."""

from contextlib import ExitStack
from pathlib import Path

import distkv
import pytest
from builds import DIST, NEW_LIBRARY, released
from native import compile_native, loaded_libraries, loader_environment
from processes import TIMEOUT, spawn, wait_until


@pytest.mark.release
def test_takeover_loses_nothing(tmp_path: Path) -> None:
    writer_source = Path(__file__).with_name("writer.cpp")
    builds = {"old": (released("source"), released("library")), "new": (DIST, NEW_LIBRARY)}
    programs = {}
    for version, (prefix, library) in builds.items():
        (directory := tmp_path / version).mkdir()
        programs[version] = compile_native(writer_source, prefix / "include", library, directory, "-DSHARED_STORE")
    store = tmp_path / "store"
    libraries = {version: library for version, (_, library) in builds.items()}
    logs = []

    def wait_for_writes(writer, log):
        target = log.read_text().count("\n") + 30
        wait_until(lambda: writer.poll() is not None or log.read_text().count("\n") >= target, f"writes in {log}")
        assert writer.poll() is None, "a writer failed: see stderr"

    with ExitStack() as cleanup:

        def start(version):
            log = tmp_path / f"writer{len(logs)}"
            logs.append(log)
            environment = loader_environment(libraries[version], tmp_path)
            with log.open("w") as file:
                process = spawn(programs[version], store, f"{log.name}/", stdout=file, env=environment)
                writer = cleanup.enter_context(process)
            wait_for_writes(writer, log)
            return writer

        writer = start("old")
        for version in ("new", "old"):
            host, writer = writer, start(version)
            host.kill()
            host.wait(TIMEOUT)
            wait_for_writes(writer, logs[-1])

    assert loaded_libraries(tmp_path) == set(libraries.values())
    acknowledged = dict(line.split() for log in logs for line in log.read_text().splitlines())
    with distkv.open(store) as client:
        assert {key: str(client.get_entry(key).revision) for key in acknowledged} == acknowledged
