"""A process on a release's library and one on the new library share a directory, and each takes over from the other."""

from contextlib import ExitStack
from pathlib import Path

import distkv
import pytest
from builds import NEW_LIBRARY, Release, since
from native import compile_native, loaded_libraries, loader_environment
from processes import TIMEOUT, spawn, wait_until


@pytest.mark.parametrize("release", since("e09bf78"), indirect=True)
def test_takeover_loses_nothing(release: Release, tmp_path: Path) -> None:
    program = compile_native(release, [Path(__file__).with_name("writer.cpp")], "-DSHARED_STORE")
    store = tmp_path / "store"
    libraries = {"old": release.library, "new": NEW_LIBRARY}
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
                writer = cleanup.enter_context(spawn(program, store, f"{log.name}/", stdout=file, env=environment))
            wait_for_writes(writer, log)
            return writer

        # The release creates the store, so that it has a feature level which both versions support.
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
