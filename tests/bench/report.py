"""Writes the results of `make bench` into a page, between pairs of markers."""

import argparse
import json
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any

from targets import Rates

Record = dict[str, Any]

END = "<!-- end of figures -->\n"
ETCD_STEPS = ("headline", "table", "failover")
STEPS = (*ETCD_STEPS, "service", "django", "celery", "everyday")

LOADS = {
    "puts": "Puts",
    "gets": "Linearizable gets",
    "scans": "Scans of 100 keys",
    "group-scans": "The same in a key group",
    "commits": "Two-key commits",
    "transfers": "Two reads and a commit",
    "group-transfers": "The same in a key group",
}


class ReportError(Exception):
    """The results are incomplete or must not be published."""


def check(steps: dict[str, Record]) -> None:
    """Refuses results that did not pass `compare --publish` or do not belong together."""
    for name in ETCD_STEPS:
        if not steps[name].get("publish"):
            raise ReportError(f"{name}.json was measured without --publish")
        for result in steps[name].get("figures", []):
            if result["failed"]:
                raise ReportError(f"{name}.json has failed calls; rerun that step: {result}")
    versions = {steps[name]["etcd_version"] for name in ETCD_STEPS}
    if len(versions) != 1:
        raise ReportError(f"the steps used different etcd versions: {versions}")


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def ratio(ours: float, theirs: float, *, more_is_better: bool = True) -> str:
    """Our figure over theirs, marked if ours is worse."""
    if not ours or not theirs:
        raise ReportError("a step measured nothing")
    text = f"{ours / theirs:.2f}" if ours < 10 * theirs else f"{ours / theirs:.0f}"
    return f"**{text} (worse)**" if (ours < theirs if more_is_better else ours > theirs) else text


def table(header: list[str], rows: list[list[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (header, *rows)]
    return "\n".join([lines[0], "|---" + "|--:" * (len(header) - 1) + "|", *lines[1:]])


def rates_table(rates: Rates, others: tuple[str, ...]) -> str:
    """The rows of the Python benchmarks. A row need not have all the other systems."""
    rows = []
    for title, rate in rates.items():
        cells = [title, number(rate["distkv"])]
        for other in others:
            cells += [number(rate[other]), ratio(rate["distkv"], rate[other])] if other in rate else ["", ""]
        rows.append(cells)
    return table(["Calls per second", "distkv", *(cell for other in others for cell in (other, "Ratio"))], rows)


def everyday_table(rows: dict[str, dict[str, list[float]]]) -> str:
    """The ratios of each call, in a column for each language."""
    cells = [
        [title, *(" / ".join(f"{it:.2g}" if it < 100 else f"{it:.0f}" for it in ratios) for ratios in row.values())]
        for title, row in rows.items()
    ]
    return table(["Call, keys x value", *next(iter(rows.values()))], cells)


def find(step: Record, **fields: object) -> Record:
    """The result with these fields, or an empty one."""
    return next((result for result in step["figures"] if fields.items() <= result.items()), {})


def workloads_table(step: Record) -> str:
    """The short runs: one row for each workload and concurrency, and one for each with plain gRPC."""
    rows = []
    for ours in (result for result in step["figures"] if result["system"] in ("distkv", "grpc")):
        fields = {name: ours[name] for name in ("load", "clients", "in_flight")}
        is_grpc = ours["system"] == "grpc"
        etcd, auto = find(step, system="etcd", **fields), {} if is_grpc else find(step, system="auto", **fields)
        title = LOADS[ours["load"]] + (", plain gRPC" if is_grpc else "")
        calls = f"{ours['clients']} x {ours['in_flight'] // ours['clients']}"
        ratios = [ratio(one["per_second"], etcd["per_second"]) if one else "" for one in (auto, ours)]
        p99 = " / ".join(number(one["p99_ms"]) if one else "-" for one in (auto, ours, etcd))
        rows.append([title, calls, f"{number(etcd['per_second'])}/s", *ratios, p99])
    header = ["Workload", "Clients x calls in flight", "etcd", "Ratio, `auto`", "Ratio, 8 partitions"]
    return table([*header, "p99 ms: `auto` / 8 partitions / etcd"], rows)


def sustained_table(step: Record, kills: Record) -> str:
    """The long runs and failover."""

    def row(title: str, ours: float, etcd: float, unit: str) -> list[str]:
        return [title, number(ours) + unit, number(etcd) + unit, ratio(ours, etcd, more_is_better=unit == "/s")]

    rows = []
    for title, load, field, scale, unit in (
        ("Puts", "puts", "per_second", 1, "/s"),
        ("Their p99 latency", "puts", "p99_ms", 1, " ms"),
        ("Disk bytes per put", "puts", "disk_bytes", 1, ""),
        ("Server CPU time per put", "puts", "servers_us", 1, " us"),
        ("Peak RSS of a server", "puts", "peak_memory", 1 << 20, " MiB"),
        ("Linearizable gets", "gets", "per_second", 1, "/s"),
    ):
        ours, etcd = (find(step, system=system, load=load)[field] / scale for system in ("distkv", "etcd"))
        rows.append(row(title, ours, etcd, unit))
    times = kills["distkv"], kills["etcd"]
    for name, (ours, etcd) in (("median", map(statistics.median, times)), ("worst", map(max, times))):
        rows.append(row(f"Failover, {name} of {len(times[0])} kills", ours, etcd, " ms"))
    return table(["Measurement", "distkv", "etcd", "Ratio"], rows)


def measured_commit(results: Path) -> str:
    commits = {name: (results / f"{name}.commit").read_text().strip() for name in STEPS}
    if len(set(commits.values())) != 1:
        raise ReportError(f"the steps measured different commits; rerun the older ones: {commits}")
    return commits["table"]


def conditions(step: Record, commit: str) -> str:
    """The commit, the machine and the versions."""
    machine = step["machine"]
    p50, p99 = machine["sync_us"]
    valkey = subprocess.check_output(["valkey-server", "--version"], text=True).partition("v=")[2].split()[0]
    return (
        f"The results are from one run of commit {commit}, with etcd {step['etcd_version']} and Valkey {valkey}, "
        f"on {machine['processors']} cores ({machine['processor']}) with {machine['memory_gib']} GiB of memory, "
        f"Linux {machine['kernel']} and {machine['file_system']}.\n"
        f"Syncing a 4 KiB append takes {p50} us there (p99: {p99} us)."
    )


def write(page: Path, steps: dict[str, Record], commit: str) -> None:
    blocks = {
        "conditions": conditions(steps["table"], commit),
        "service": rates_table(steps["service"], ("Valkey", "etcd")),
        "workloads": workloads_table(steps["table"]),
        "sustained": sustained_table(steps["headline"], steps["failover"]["kills"]),
        "directory": rates_table(steps["django"] | steps["celery"], ("Valkey", "SQLite")),
        "everyday directory": everyday_table(steps["everyday"]["directory"]),
        "everyday service": everyday_table(steps["everyday"]["service"]),
    }
    text = page.read_text()
    for name, block in blocks.items():
        begin = f"<!-- figures: {name} -->\n"
        before, _, rest = text.partition(begin)
        _, end, after = rest.partition(END)
        if not end:
            raise ReportError(f"{page} lacks the markers {begin.strip()} and {END.strip()}")
        text = f"{before}{begin}\n{block}\n\n{END}{after}"
    page.write_text(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("page", type=Path, help="the Markdown page to update")
    parser.add_argument(
        "results", type=Path, help=f"directory of {'.json, '.join(STEPS)}.json, and a .commit file for each"
    )
    args = parser.parse_args()
    try:
        steps = {name: json.loads((args.results / f"{name}.json").read_text()) for name in STEPS}
        check(steps)
        write(args.page, steps, measured_commit(args.results))
    except (OSError, json.JSONDecodeError, ReportError) as error:
        sys.exit(f"report: {error}")


if __name__ == "__main__":
    main()
