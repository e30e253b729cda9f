"""The targets for SQL's CPU time, relative to ClickHouse's narrow table."""

import statistics
from collections.abc import Sequence
from typing import NamedTuple

from figures import CLICKHOUSE, Row, group_of
from statement import Statement


class Target(NamedTuple):
    title: str
    limit: float | None
    groups: Sequence[str]
    states: Sequence[str] = ("compacted",)
    prefix: str = ""  # Selects statements by the start of their name.
    worst: bool = False  # Otherwise, the geometric mean.
    new_forms: bool = False  # Otherwise, only the plain forms count.

    def covers(self, workload: str, statement: Statement) -> bool:
        return group_of(workload, statement) in self.groups and statement.name.startswith(self.prefix)


ALL_GROUPS = ("hosts", "pods", "promql()")
NOT_COMPACTED = ("flushed", "unflushed")

PLAIN = [
    Target("Pods in plain SQL, compacted, geometric mean", 1.3, ["pods"]),
    Target("Only the questions among them", None, ["pods"], prefix="question/"),
    Target("The join with an info metric, compacted", 0.8, ["pods"], prefix="join-info-7d"),
    Target("Hosts, compacted, geometric mean", 1.5, ["hosts"]),
    Target("The promql() recipes, geometric mean", 0.35, ["promql()"]),
    Target("The worst statement, compacted", 6, ALL_GROUPS, worst=True),
    Target("The worst statement on flushed or unflushed data", None, ALL_GROUPS, NOT_COMPACTED, worst=True),
]

ADVISED = [
    Target("Pods in plain SQL, compacted, geometric mean", 1.3, ["pods"], new_forms=True),
    Target("The worst statement, compacted", 4, ALL_GROUPS, worst=True, new_forms=True),
    Target(
        "The worst statement on flushed or unflushed data", 6, ALL_GROUPS, NOT_COMPACTED, worst=True, new_forms=True
    ),
]


class Outcome(NamedTuple):
    ratio: float | None
    worst: Row | None
    measured: int  # Of the target's statements. The others failed or were not selected.
    expected: int


def evaluate(target: Target, rows: Sequence[Row], binary: str, statements: dict[str, list[Statement]]) -> Outcome:
    """Computes a target's figure for a binary. `statements` has all statements of each workload, selected or not."""
    covered = [s for workload, own in statements.items() for s in own if target.covers(workload, s) and not s.replaces]
    expected = len(covered) * len(target.states)
    forms = advised_forms(rows, binary) if target.new_forms else [row for row in rows if not row.statement.replaces]
    counted = [row for row in forms if target.covers(row.workload, row.statement) and row.state in target.states]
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
