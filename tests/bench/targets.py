"""Reports speed and size targets. A miss does not fail a benchmark."""


def report_target(label: str, *, met: bool) -> None:
    """Prints a target in the format of the Rust benchmarks."""
    print(f"{'met' if met else 'MISSED':7} {label}")
