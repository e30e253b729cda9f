"""The targets for SQL's CPU time, relative to ClickHouse's narrow table."""

import statistics
from collections.abc import Sequence
from typing import NamedTuple

from figures import CLICKHOUSE, Row, group_of
from statement import Statement


class Target(NamedTuple):
    title: str
    limit: float
    groups: Sequence[str]
    states: Sequence[str]
    worst: bool = False  # Otherwise, the geometric mean.


ALL_GROUPS = ("hosts", "pods", "promql()")

TARGETS = [
    Target("Hosts, compacted, geometric mean", 1.5, ["hosts"], ["compacted"]),
    Target("Pods in plain SQL, compacted, geometric mean", 1.3, ["pods"], ["compacted"]),
    Target("The promql() recipes, geometric mean", 0.35, ["promql()"], ["compacted"]),
    Target("The worst statement, compacted", 4, ALL_GROUPS, ["compacted"], worst=True),
    Target("The worst statement on flushed or unflushed data", 6, ALL_GROUPS, ["flushed", "unflushed"], worst=True),
]


class Outcome(NamedTuple):
    ratio: float | None
    worst: Row | None
    measured: int  # Of the target's statements. The others failed or were not selected.
    expected: int


def evaluate(target: Target, rows: Sequence[Row], binary: str, statements: dict[str, list[Statement]]) -> Outcome:
    """Computes a target's figure for a binary. `statements` has all statements of each workload, selected or not."""
    groups = [group_of(workload, s) for workload, own in statements.items() for s in own if not s.replaces]
    expected = sum(group in target.groups for group in groups) * len(target.states)
    counted = [row for row in advised_forms(rows, binary) if row.group in target.groups and row.state in target.states]
    ratios = [(ratio, row) for row in counted if (ratio := row.ratio(binary, CLICKHOUSE))]
    if not ratios:
        return Outcome(None, None, 0, expected)
    if target.worst:
        highest, worst = max(ratios, key=lambda pair: pair[0])
        return Outcome(highest, worst, len(ratios), expected)
    return Outcome(statistics.geometric_mean(ratio for ratio, _ in ratios), None, len(ratios), expected)


def advised_forms(rows: Sequence[Row], binary: str) -> list[Row]:
    """A new form replaces its old one if the binary supports it, even if it is slower or has failed."""
    supported = [row for row in rows if not row.measurements[binary].unsupported]
    replaced = {(row.workload, row.state, row.statement.replaces) for row in supported}
    return [row for row in supported if (row.workload, row.state, row.statement.name) not in replaced]
