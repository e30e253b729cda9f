"""What the benchmark needs from an engine."""

from typing import Protocol, TypedDict

import pyarrow as pa

from harness.usage import ProcessTree


class Metric(TypedDict):
    """Where the other engines find a metric in Herringbone's compacted store."""

    files: list[str]
    labels: list[str]


class Engine(Protocol):
    """A process, with its children, that runs statements."""

    processes: ProcessTree

    def prepare(self) -> None:
        """Runs before each measurement."""

    def execute(self, sql: str) -> None:
        """Runs a statement and retains its result. This is the part that is measured."""

    def result(self) -> pa.Table:
        """Returns the result of the last statement."""


def all_labels(metrics: dict[str, Metric]) -> list[str]:
    return sorted({label for metric in metrics.values() for label in metric["labels"]})
