"""With CI=true, a skipped check fails unless it is excused by name."""

import sys
from pathlib import Path

import pytest
from processes import run_unchecked

ROOT = Path(__file__).resolve().parents[2]
SKIPS = {
    "call": "def test(): pytest.skip('swift: not installed')",
    "mark": "@pytest.mark.skipif(True, reason='swift: not installed')\ndef test(): pass",
    "module": "pytest.importorskip('absent', reason='swift: not installed')",
}


@pytest.mark.parametrize(
    ("ci", "excused", "status"),
    [("", "", 0), ("true", "", 1), ("true", "root swift", 0), ("true", "swift-format", 1)],
)
def test_the_script(ci, excused, status):
    done = run_unchecked(ROOT / "scripts/skip.sh", "swift", "not installed", env={"CI": ci, "ALLOW_MISSING": excused})
    assert done.returncode == status
    assert "swift: not installed" in done.stdout


@pytest.mark.parametrize("excused", ["root", "swift"])
def test_the_pytest_plugin(excused, tmp_path):
    for name, code in SKIPS.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n{code}\n")
    env = {"CI": "true", "ALLOW_MISSING": excused, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    options = ["-p", "scripts.pytest_skips", "--continue-on-collection-errors"]
    done = run_unchecked(sys.executable, "-m", "pytest", *options, tmp_path, env=env)
    assert ("3 skipped" if excused == "swift" else "1 failed, 2 errors") in done.stdout
    assert (done.returncode == 0) == (excused == "swift")
