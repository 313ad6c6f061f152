"""Writes the results of `make bench` into a page: one table, and plots in a directory beside it."""

import argparse
import json
import statistics
import sys
from pathlib import Path
from typing import Any

import matplotlib
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator, NullFormatter

Record = dict[str, Any]

BEGIN, END = "<!-- figures -->\n", "<!-- end of figures -->\n"
STEPS = ("headline", "table", "curves", "failover", "growth")

LOADS = {
    "puts": "Puts",
    "gets": "Linearizable gets",
    "lease-gets": "Lease gets (etcd: linearizable)",
    "stale-gets": "Stale gets (etcd: serializable)",
    "batches": "Puts in batches of 100",
    "swaps": "Compare-and-set",
    "scans": "Scans of 100 keys",
    "ycsb-a": "YCSB A: 50% reads, 50% updates",
    "ycsb-b": "YCSB B: 95% reads, 5% updates",
    "ycsb-e": "YCSB E: 95% scans, 5% inserts",
    "large-puts": "Puts of 16 KiB, 1,000 keys",
}
BASELINES = {"lease-gets": "gets"}
SYSTEMS = {"distkv": "distkv, thin client", "grpc": "distkv, plain gRPC", "etcd": "etcd"}


class ReportError(Exception):
    """The results are incomplete or must not be published."""


def check(steps: dict[str, Record]) -> None:
    """Refuses results that did not pass `compare --publish` or do not belong together."""
    for name, step in steps.items():
        if not step.get("publish"):
            raise ReportError(f"{name}.json was measured without --publish")
        for result in step.get("figures", []) + step.get("growth", []):
            # The last fixed rate overloads a system on purpose.
            if result["failed"] and result["in_flight"]:
                raise ReportError(f"{name}.json has failed calls; rerun that step: {result}")
    versions = {step["etcd_version"] for name, step in steps.items() if name != "growth"}
    if len(versions) != 1:
        raise ReportError(f"the steps used different etcd versions: {versions}")


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def find(step: Record, **fields: object) -> Record:
    results: list[Record] = step["figures"]
    for result in results:
        if fields.items() <= result.items():
            return result
    raise ReportError(f"no result for {fields}")


def row(title: str, calls: str, ours: float, etcd: float, unit: str, details: str = "|") -> str:
    """One table row. Higher is better for rates, lower for every other unit."""
    if not ours or not etcd:
        raise ReportError(f"nothing was measured for: {title}")
    ratio = f"{ours / etcd:.2f}"
    if ours < etcd if unit == "/s" else ours > etcd:
        ratio = f"**{ratio} (worse)**"
    return f"| {title} | {calls} | {number(ours)}{unit} | {number(etcd)}{unit} | {ratio} | {details} |"


def concurrency(result: Record) -> str:
    return f"{result['clients']} x {result['in_flight'] // result['clients']}"


def throughput_row(step: Record, ours: Record, suffix: str = "") -> str:
    load = BASELINES.get(ours["load"], ours["load"])
    etcd = find(step, system="etcd", load=load, clients=ours["clients"], in_flight=ours["in_flight"])
    title = LOADS[ours["load"]] + suffix
    if ours["system"] == "grpc":
        title += ", plain gRPC"
    if ours["clients"] > 1:
        title += ", separate clients"
    p99 = f"{number(ours['p99_ms'])} / {number(etcd['p99_ms'])}"
    rss = f"{ours['peak_memory'] >> 20:,} / {etcd['peak_memory'] >> 20:,}"
    return row(title, concurrency(ours), ours["per_second"], etcd["per_second"], "/s", f"{p99} | {rss}")


def table(steps: dict[str, Record]) -> str:
    headline, rows, kills = steps["headline"], steps["table"], steps["failover"]["kills"]
    ours, etcd = (find(headline, system=system, load="puts") for system in ("distkv", "etcd"))
    keys = f", {headline['keys']:,} keys"
    lines = [
        "| Workload | Clients x calls in flight | distkv | etcd | Ratio | p99 ms | Peak RSS, MiB |",
        "|---|---|--:|--:|--:|--:|--:|",
        throughput_row(headline, ours, f" for {headline['seconds']:g} s{keys}"),
    ]
    for title, field, unit in (
        ("Disk bytes per put in that run", "disk_bytes", " B"),
        ("Server CPU time per put in that run", "servers_us", " us"),
    ):
        lines.append(row(title, concurrency(ours), ours[field], etcd[field], unit))
    lines.append(throughput_row(headline, find(headline, system="distkv", load="gets"), keys))
    lines += [throughput_row(rows, one) for one in rows["figures"] if one["system"] != "etcd"]
    times = kills["distkv"], kills["etcd"]
    for name, (left, right) in (
        ("median", map(statistics.median, times)),
        ("worst", map(max, times)),
    ):
        lines.append(row(f"Failover, {name} of {len(times[0])} kills", "", left, right, " ms"))
    return "\n".join(lines)


def conditions(step: Record) -> str:
    machine = step["machine"]
    p50, p99 = machine["sync_us"]
    return (
        f"Measured against etcd {step['etcd_version']} on {machine['processor']}, "
        f"{machine['processors']} cores, {machine['memory_gib']} GiB of memory, "
        f"Linux {machine['kernel']}, {machine['file_system']}.\n"
        f"Syncing a 4 KiB append takes {p50} us (p99: {p99} us). Rows without a key count ran for "
        f"{step['seconds']:g} s on {step['keys']:,} keys.\n"
        f"Each rate is the median of {len(step['figures'][0]['rounds_per_second'])} runs. "
        "The ratio is distkv over etcd, and the last two columns give distkv / etcd."
    )


def latency_plot(step: Record, load: str) -> Figure:
    """Latency over throughput, in a closed loop and at fixed rates."""
    figure = Figure(figsize=(11, 4.2), layout="tight")
    figure.suptitle(f"{LOADS[load]}, {step['keys']:,} keys, {step['seconds']:g} s per point")
    results = [one for one in step["figures"] if one["load"] == load and one["clients"] == 1]
    levels = sorted({one["in_flight"] for one in results if one["in_flight"]})
    titles = {
        "in_flight": f"{', '.join(map(str, levels))} calls in flight",
        "offered_per_second": "fixed rates, doubled until overload",
    }
    panels = figure.subplots(1, 2, sharey=True, squeeze=False)[0]
    for panel, (field, title) in zip(panels, titles.items(), strict=True):
        for color, (system, name) in enumerate(SYSTEMS.items()):
            points = sorted(
                (one[field], one["per_second"], one["p50_ms"], one["p99_ms"])
                for one in results
                if one["system"] == system and one[field]
            )
            if points:
                _, rates, p50, p99 = zip(*points, strict=True)
                panel.loglog(rates, p50, "o-", color=f"C{color}", ms=3, label=name)
                panel.loglog(rates, p99, "o--", color=f"C{color}", ms=3)
        panel.set(xlabel=f"{load} per second", title=title)
        panel.xaxis.set_major_locator(LogLocator(subs=(1, 2, 5)))
    panels[0].set_ylabel("ms (solid: p50, dashed: p99)")
    return figure


def growth_plot(step: Record) -> Figure:
    """Throughput by partition count, key count and value size."""
    figure = Figure(figsize=(11, 3.8), layout="tight")
    figure.suptitle(f"distkv alone, {step['seconds']:g} s per point")
    series = list(dict.fromkeys(point["by"] for point in step["growth"]))
    panels = figure.subplots(1, len(series), sharey=True, squeeze=False)[0]
    for panel, by in zip(panels, series, strict=True):
        points = [point for point in step["growth"] if point["by"] == by]
        for load in ("puts", "gets"):
            line = {one["at"]: one["per_second"] for one in points if one["load"] == load}
            panel.loglog(list(line), list(line.values()), "o-", label=load, ms=3)
        panel.set(xlabel=by, title=f"{points[0]['in_flight']} calls in flight")
        panel.set_xticks(sorted({point["at"] for point in points}))
    panels[0].set_ylabel("operations per second")
    return figure


def save(figure: Figure, stem: Path) -> str:
    """Writes a plot as SVG and PNG, and returns the Markdown that shows it."""
    for panel in figure.axes:
        panel.grid(alpha=0.3)
        panel.yaxis.set_major_locator(LogLocator(subs=(1, 2, 5)))
        for axis in (panel.xaxis, panel.yaxis):
            axis.set_major_formatter(lambda value, _: number(value))
            axis.set_minor_formatter(NullFormatter())
    figure.axes[0].legend(fontsize="small")
    figure.savefig(stem.with_suffix(".svg"), metadata={"Date": None})
    figure.savefig(stem.with_suffix(".png"), dpi=110)
    return f"![{stem.name}]({stem.parent.name}/{stem.name}.svg)"


def write(page: Path, steps: dict[str, Record]) -> None:
    before, _, rest = page.read_text().partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        raise ReportError(f"{page} lacks the markers {BEGIN.strip()} and {END.strip()}")
    blocks = [conditions(steps["table"]), table(steps)]
    matplotlib.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "distkv"})
    plots = page.with_suffix("")
    plots.mkdir(exist_ok=True)
    blocks += [save(latency_plot(steps["curves"], load), plots / load) for load in ("puts", "gets")]
    blocks.append(save(growth_plot(steps["growth"]), plots / "growth"))
    page.write_text(before + BEGIN + "\n" + "\n\n".join(blocks) + "\n\n" + END + after)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("page", type=Path, help="the Markdown page to update")
    parser.add_argument("results", type=Path, help=f"directory of {'.json, '.join(STEPS)}.json")
    args = parser.parse_args()
    try:
        steps = {name: json.loads((args.results / f"{name}.json").read_text()) for name in STEPS}
        check(steps)
        write(args.page, steps)
    except (OSError, json.JSONDecodeError, ReportError) as error:
        sys.exit(f"report: {error}")


if __name__ == "__main__":
    main()
