"""Prints the figures."""

import dataclasses
import json
import statistics
import textwrap
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import targets
from figures import CLICKHOUSE, HERRINGBONE, Row
from statement import Statement

NAME_WIDTH = 34
NOTABLE_RATIO = 1.1

LEGEND = """\
CPU ms is the lowest CPU time of all runs, and first is that of the first run. MiB is the largest growth of memory.
A column with a slash is Herringbone's CPU time divided by that engine's."""


class StatementTable:
    """The figures of one workload in one state, printed as they arrive."""

    def __init__(self, contenders: Sequence[str]) -> None:
        self._others = [name for name in contenders if name != HERRINGBONE]
        self._headings = ["rows", "CPU ms", "first", "MiB"]
        for name in self._others:
            self._headings += [f"{name} ms", "MiB", f"/{name}"]

    def print_headings(self) -> None:
        self._print("", self._headings, "")

    def print_row(self, row: Row) -> None:
        ours = row.measurements[HERRINGBONE]
        cells = ["-"] * 4
        if ours.best is not None:
            cells = [str(ours.result_rows), _ms(ours.best), _ms(ours.cpu_seconds[0]), f"{ours.memory_mib:.0f}"]
        for name in self._others:
            best = row.best(name)
            cells += ["-", "-"] if best is None else [_ms(best), f"{row.measurements[name].memory_mib:.0f}"]
            cells.append(_ratio(row.ratio(HERRINGBONE, name)))
        self._print(row.statement.name, cells, f"replaces {row.statement.replaces}" if row.statement.replaces else "")
        for name, measurement in row.measurements.items():
            if measurement.unsupported:
                print(f"    not supported by {name}: {textwrap.shorten(measurement.unsupported, 150)}", flush=True)
            if measurement.problem:
                print(f"    PROBLEM: {name} {textwrap.shorten(measurement.problem, 400)}", flush=True)

    def _print(self, name: str, cells: Sequence[str], note: str) -> None:
        columns = (cell.rjust(max(len(heading), 6)) for cell, heading in zip(cells, self._headings, strict=True))
        print(f"{name:{NAME_WIDTH}}{'  '.join(columns)}  {note}".rstrip(), flush=True)


def print_comparison(rows: Sequence[Row], contender: str, other: str, title: str) -> None:
    """Compares two contenders that run the same text, so no form replaces another here."""
    groups: dict[str, list[tuple[float, str]]] = defaultdict(list)
    everything = []
    for row in rows:
        if ratio := row.ratio(contender, other):
            groups[f"{row.group}, {row.state}"].append((ratio, row.statement.name))
            everything.append((ratio, f"{row.statement.name}, {row.state}"))
    if not everything:
        return
    print(f"\n{title}, for the statements that both ran")
    print(f"{'':{NAME_WIDTH}}statements  geometric mean  above {NOTABLE_RATIO}  worst")
    for name, ratios in [*groups.items(), ("all", everything)]:
        mean = statistics.geometric_mean(ratio for ratio, _ in ratios)
        highest, worst = max(ratios)
        notable = sum(ratio > NOTABLE_RATIO for ratio, _ in ratios)
        print(f"{name:{NAME_WIDTH}}{len(ratios):10}{mean:16.2f}{notable:11}{highest:7.2f} ({worst})")


def print_targets(rows: Sequence[Row], binary: str, statements: dict[str, list[Statement]], conditions: str) -> None:
    print(f"\nCPU time of {binary} relative to ClickHouse's narrow table, {conditions}")
    print(f"{'Plain forms, without __series__ and series()':52}measured  target  statements")
    for target in targets.PLAIN:
        _print_target(target, targets.evaluate(target, rows, binary, statements))
    new_forms = [row for row in rows if row.statement.replaces]
    supported = sum(not row.measurements[binary].unsupported for row in new_forms)
    print(f"With __series__ and series(), which {binary} supports in {supported} of {len(new_forms)} rows")
    for target in targets.ADVISED:
        _print_target(target, targets.evaluate(target, rows, binary, statements))


def _print_target(target: targets.Target, outcome: targets.Outcome) -> None:
    limit = "-" if target.limit is None else f"{target.limit:g}"
    count = f"{outcome.measured} of {outcome.expected}"
    worst = f"{outcome.worst.statement.name}, {outcome.worst.state}" if outcome.worst else ""
    print(f"  {target.title:50}{_ratio(outcome.ratio):>8}{limit:>8}{count:>12}  {worst}".rstrip())


def print_agreement(rows: Sequence[Row]) -> None:
    bad = [row for row in rows if row.has_problem]
    if bad:
        names = "; ".join(f"{row.statement.name}, {row.state}" for row in bad)
        print(f"\nFAILED: {len(bad)} of {len(rows)} rows have an error or a different result: {names}")
        return
    compared = sum(row.best(name) is not None for row in rows for name in row.measurements if name != CLICKHOUSE)
    print(f"\nAll {compared} results agree with ClickHouse.")


def append_json(path: Path, row: Row, scale: float) -> None:
    record = {
        "workload": row.workload,
        "scale": scale,
        "state": row.state,
        "statement": row.statement.name,
        "replaces": row.statement.replaces,
        "measurements": {name: dataclasses.asdict(measurement) for name, measurement in row.measurements.items()},
    }
    with path.open("a") as file:
        print(json.dumps(record), file=file)


def _ms(seconds: float) -> str:
    return f"{seconds * 1000:.0f}"


def _ratio(ratio: float | None) -> str:
    return "-" if ratio is None else f"{ratio:.2f}"
