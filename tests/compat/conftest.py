"""The marker `release`, and the release's documented programs."""

import shutil
import signal
from pathlib import Path

import pytest
from builds import released
from upgrade_steps import UPGRADE_STEPS

# A background shell ignores SIGINT and children inherit that, but some released programs interrupt themselves.
signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "release: needs a build of the previous release, or builds and runs its programs"
    )


@pytest.fixture(scope="session")
def source(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of the release's source tree, with the upgrade steps applied."""
    tree = shutil.copytree(released("source"), tmp_path_factory.mktemp("release") / "source", symlinks=True)
    for name, old, new in UPGRADE_STEPS:
        text = (tree / name).read_text()
        assert old in text, f"the upgrade step for {old!r} does not apply to {name}"
        (tree / name).write_text(text.replace(old, new))
    return tree
