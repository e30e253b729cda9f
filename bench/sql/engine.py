"""What the benchmark needs from an engine."""

from typing import Protocol, TypedDict

import pyarrow as pa

from statement import Statement
from usage import ProcessTree


class EngineError(Exception):
    """An engine did not start, or failed a request."""

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status  # Of Herringbone's HTTP response, if there was one.


class Metric(TypedDict):
    """Where the other engines find a metric in Herringbone's compacted store."""

    files: list[str]
    labels: list[str]


class Engine(Protocol):
    """A process, with its children, that runs statements."""

    processes: ProcessTree

    def text(self, statement: Statement) -> str | None:
        """Returns the statement in this engine's SQL, or None if the engine cannot express it."""

    def prepare(self) -> None:
        """Runs before each measurement."""

    def execute(self, sql: str) -> None:
        """Runs a statement and retains its result. This is the part that is measured."""

    def result(self) -> pa.Table:
        """Returns the result of the last statement."""

    def close(self) -> None: ...


def all_labels(metrics: dict[str, Metric]) -> list[str]:
    return sorted({label for metric in metrics.values() for label in metric["labels"]})
