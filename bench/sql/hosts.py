"""The data of the hosts workload."""

from collections.abc import Iterator, Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

import hosts_statements
from hosts_statements import FIELDS
from statement import START_MS, Statement
from workload import Request

# The number of distinct values of each tag.
TAGS = {"region": 9, "zone": 27, "rack": 100, "os": 3, "arch": 2, "team": 4, "service": 20, "version": 2, "env": 3}

HOUR_MS = 3_600_000
INTERVAL_MS = 10_000
POINTS_PER_HOUR = HOUR_MS // INTERVAL_MS
LINES_PER_REQUEST = 5000


class Hosts:
    """A day of Telegraf's CPU input: ten fields and ten tags per host, every 10 seconds, as line protocol."""

    name = "hosts"
    sort_key: Sequence[str] = ("host",)

    def __init__(self, scale: float) -> None:
        self.hosts = max(8, int(240 * scale))

    def statements(self) -> list[Statement]:
        return hosts_statements.statements(self.hosts)

    def hours(self) -> Iterator[pa.Table]:
        """Yields one wide table per hour. Each field is a bounded random walk of integers."""
        rng = np.random.default_rng(1)
        tags = {"host": [f"host-{host}" for host in range(self.hosts)]}
        for tag, distinct in TAGS.items():
            tags[tag] = [f"{tag}-{value}" for value in rng.integers(distinct, size=self.hosts)]
        host_of_row = np.tile(np.arange(self.hosts), POINTS_PER_HOUR)
        tag_columns = {tag: pa.array(values).take(host_of_row) for tag, values in tags.items()}

        level = rng.uniform(0, 100, (len(FIELDS), self.hosts))
        for hour in range(24):
            walk = rng.normal(size=(POINTS_PER_HOUR, len(FIELDS), self.hosts))
            for point in range(POINTS_PER_HOUR):
                level = np.clip(level + walk[point], 0, 100)
                walk[point] = level
            times = np.repeat(START_MS + hour * HOUR_MS + np.arange(POINTS_PER_HOUR) * INTERVAL_MS, self.hosts)
            fields = {field: np.floor(walk[:, i]).ravel() for i, field in enumerate(FIELDS)}
            yield pa.table({"time": pa.array(times, pa.timestamp("ms", "UTC")), **tag_columns, **fields})

    def flushes(self) -> Iterator[list[Request]]:
        for table in self.hours():
            lines = _line_protocol(table)
            batches = (lines[i : i + LINES_PER_REQUEST] for i in range(0, len(lines), LINES_PER_REQUEST))
            yield [Request("/api/v2/write?bucket=telegraf&precision=ms", {}, "\n".join(b).encode()) for b in batches]


def _line_protocol(table: pa.Table) -> list[str]:
    parts: list[str | pa.ChunkedArray] = ["cpu"]
    for tag in sorted(["host", *TAGS]):
        parts += [f",{tag}=", table[tag]]
    for i, field in enumerate(FIELDS):
        separator = "," if i else " "
        parts += [f"{separator}{field}=", table[field].cast(pa.int8()).cast(pa.string())]
    parts += [" ", table["time"].cast(pa.int64()).cast(pa.string())]
    lines: list[str] = pc.binary_join_element_wise(*parts, "").to_pylist()
    return lines
