"""What the benchmark needs from a workload."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol

from statement import Statement


class Request(NamedTuple):
    path: str
    headers: Mapping[str, str]
    body: bytes


class Workload(Protocol):
    """Deterministic data, and the statements that run on it."""

    name: str
    sort_key: Sequence[str]  # The labels by which ClickHouse sorts the samples of a metric.

    def flushes(self) -> Iterator[list[Request]]:
        """Yields the write requests that precede each flush."""

    def statements(self) -> list[Statement]: ...
