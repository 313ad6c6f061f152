"""A pytest plugin that lets `skip.sh` decide whether a test may be skipped. A reason has the form `NAME: text`."""

import subprocess
from collections.abc import Generator
from pathlib import Path
from typing import TypeVar

import pytest

Report = TypeVar("Report", pytest.TestReport, pytest.CollectReport)


def checked(report: Report) -> Report:
    if report.skipped and isinstance(report.longrepr, tuple):
        name, _, text = report.longrepr[2].removeprefix("Skipped: ").partition(": ")
        script = Path(__file__).with_name("skip.sh")
        done = subprocess.run([script, name, text], capture_output=True, text=True, check=False, timeout=60)
        if done.returncode:
            report.outcome, report.longrepr = "failed", done.stdout.strip()
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    return checked((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    return checked((yield))
