"""Reports results, and speed and size targets. A miss does not fail a benchmark."""

import json
from pathlib import Path

# Calls per second, by workload and system.
Rates = dict[str, dict[str, float]]


def report_target(label: str, *, met: bool) -> None:
    """Prints a target in the format of the Rust benchmarks."""
    print(f"{'met' if met else 'MISSED':7} {label}")


def save_rates(path: Path | None, rates: Rates) -> None:
    """Writes rows for report.py, if there is a path."""
    if path:
        path.write_text(json.dumps(rates))
