"""Follows the guides that are walkthroughs, in one shell each, with the wheel installed outside the checkout.

A `python` block is saved under the name that precedes it, an `sh` block is run, and a `text` block is the stdout of the
block before it. Only the wheel's path and the loopback address are replaced.
"""

import os
import re
import shlex
import sys
from contextlib import suppress
from pathlib import Path
from subprocess import TimeoutExpired

import pytest
from nodes import free_address
from processes import TIMEOUT, spawn

ROOT = Path(__file__).resolve().parents[2]
WHEELS = Path(os.environ.get("DISTKV_WHEELS", ROOT / "dist/python"))


def blocks(page):
    return re.findall(
        r"(?:`(\S+)`:\n\n)?^```(\w+)\n(.*?)^```", (ROOT / "docs" / page).read_text(), re.DOTALL | re.MULTILINE
    )


@pytest.mark.parametrize("page", ["tutorial.md", "operations.md", "security.md"])
def test_the_page_works_as_written(page, tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("DISTKV_", "PYTHON", "PS4"))]:
        monkeypatch.delenv(name)
    install = [] if page == "tutorial.md" else blocks("tutorial.md")[:1]
    script, expected = [], {}
    for index, (name, language, code) in enumerate(install + blocks(page)):
        if language == "python":
            script.append(f"cat > {name} <<'END'\n{code}END")
        elif language == "sh":
            output = tmp_path / f"{index}.out"
            script.append(f"{{\n{code}}} > {shlex.quote(str(output))}")
        else:
            expected[output] = code
    host = free_address().partition(":")[0]
    script = (
        "\n".join(script).replace("127.0.0.1", host).replace("/path/to/distkv/dist/python", shlex.quote(str(WHEELS)))
    )

    env = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "PIP_NO_INDEX": 1, "no_proxy": host}
    log = tmp_path / "stderr"
    with (
        log.open("w") as stderr,
        spawn("bash", "-exo", "pipefail", "-c", script, cwd=tmp_path, env=env, stderr=stderr) as shell,
        suppress(TimeoutExpired),
    ):
        shell.wait(TIMEOUT)
    assert shell.returncode == 0, "\n".join(file.read_text() for file in [log, *tmp_path.glob("shop/*.log")])
    assert "Traceback" not in log.read_text()
    assert "+ break" not in log.read_text()
    assert expected
    assert {output: output.read_text() for output in expected} == expected
