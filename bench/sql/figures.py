"""The figures that a run collects."""

from dataclasses import dataclass, field

from statement import Statement

# The contenders of a statement.
HERRINGBONE = "herringbone"
BASELINE = "baseline"
POSTGRES = "postgres"  # These two are the node of HERRINGBONE, which itself is queried over HTTP.
FLIGHT = "flight"
CLICKHOUSE = "clickhouse"
CLICKHOUSE_WIDE = "clickhouse-wide"
DUCKDB = ("duckdb-parquet", "duckdb-table")


@dataclass
class Measurement:
    """The runs of one statement by one contender."""

    cpu_seconds: list[float] = field(default_factory=list)
    memory_mib: float = 0
    result_rows: int = 0
    unsupported: str | None = None  # The message with which a binary rejected a new form.
    problem: str | None = None  # A failure, or a result that differs from ClickHouse's.

    @property
    def best(self) -> float | None:
        """The lowest CPU time. A failed or wrong statement has none, so it can never improve a figure."""
        return min(self.cpu_seconds) if self.cpu_seconds and not self.problem else None


@dataclass
class Row:
    workload: str
    state: str
    statement: Statement
    measurements: dict[str, Measurement]  # By contender.

    @property
    def group(self) -> str:
        return group_of(self.workload, self.statement)

    @property
    def has_problem(self) -> bool:
        return any(measurement.problem for measurement in self.measurements.values())

    def best(self, contender: str) -> float | None:
        return self.measurements[contender].best if contender in self.measurements else None

    def ratio(self, contender: str, other: str) -> float | None:
        ours, theirs = self.best(contender), self.best(other)
        return ours / theirs if ours and theirs else None


def group_of(workload: str, statement: Statement) -> str:
    """Returns the name under which a statement is averaged."""
    return "promql()" if statement.uses_promql else workload
