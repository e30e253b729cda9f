"""Embedded ClickHouse, with MergeTree tables that are sorted for the workload."""

import contextlib
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

import hosts
from embedded import Embedded
from engine import Metric, all_labels
from harness.server import RequestError
from hosts_statements import FIELDS
from statement import Dialect, Statement
from workload import Workload

BUCKET_FUNCTIONS = {60: "toStartOfMinute", 300: "toStartOfFiveMinutes", 3600: "toStartOfHour", 86400: "toStartOfDay"}

DIALECT = Dialect(
    bucket=lambda seconds: f"{BUCKET_FUNCTIONS[seconds]}(time)",
    macros={
        "LAST": "argMax({all})",
        "PREVIOUS": "lag(toNullable({all}))",
        "QUANTILE": "quantileExactInclusive({0})({1})",
        "SECONDS": "toFloat64({0})",
        "SERIES": "{all}",
    },
)

SETTINGS = [
    "use_query_condition_cache = 0",
    "session_timezone = 'UTC'",
    f"max_threads = {os.cpu_count()}",
    "use_hive_partitioning = 0",
    "use_structure_from_insertion_table_in_table_functions = 0",
]


class _Database:
    def __init__(self, path: Path) -> None:
        from chdb import session  # Only the child process loads the library.

        self._session = session.Session(str(path))
        self._stream = b""
        for setting in SETTINGS:
            self._session.query("SET " + setting)

    def execute(self, sql: str) -> None:
        self._stream = self._session.query(sql, "ArrowStream").bytes()

    def result(self) -> pa.Table:
        return pa.ipc.open_stream(self._stream).read_all() if self._stream else pa.table({})

    def close(self) -> None:
        self._session.close()


class ClickHouse(Embedded):
    """The narrow table `samples` has one row per sample, and a view for each metric.

    For hosts, the wide table `cpu` also has the same data with one column per field.
    """

    def __init__(self, path: Path) -> None:
        super().__init__(_Database, path)

    def text(self, statement: Statement) -> str:
        return DIALECT.translate((statement.clickhouse or statement.sql).replace("EXCLUDE", "EXCEPT"))

    def wide_text(self, statement: Statement) -> str | None:
        return DIALECT.translate(statement.wide) if statement.wide else None

    def prepare(self) -> None:
        # Memory that the allocator has retained would hide the growth of the next statement.
        with contextlib.suppress(RequestError):  # Not every build uses jemalloc.
            self.execute("SYSTEM JEMALLOC PURGE")

    def load(self, workload: Workload, metrics: dict[str, Metric]) -> None:
        if isinstance(workload, hosts.Hosts):
            self._load_wide(workload)
        self._create("samples", ["__name__", *all_labels(metrics)], ["value"], ["__name__", *workload.sort_key])
        self.execute("SYSTEM STOP MERGES samples")
        for name, metric in metrics.items():
            columns = ", ".join(["time", "value", *metric["labels"]])
            self.execute(f"CREATE VIEW {name} AS SELECT {columns} FROM samples WHERE __name__ = '{name}'")
            if isinstance(workload, hosts.Hosts):
                sources = [f"(SELECT *, {name.removeprefix('cpu_')} AS value, 'telegraf' AS db FROM cpu)"]
            else:
                sources = [f"file('{f}', Parquet) WHERE __name__ = '{name}' AND NOT __stale__" for f in metric["files"]]
            for source in sources:
                self.execute(f"INSERT INTO samples (__name__, {columns}) SELECT '{name}', {columns} FROM {source}")
        self.execute("SYSTEM START MERGES samples")
        self.execute("OPTIMIZE TABLE samples FINAL")

    def _load_wide(self, workload: hosts.Hosts) -> None:
        """Loads from the generator, so that comparing results also checks what Herringbone has stored."""
        self._create("cpu", ["host", *hosts.TAGS], FIELDS, workload.sort_key)
        columns = ", ".join(["time", "host", *hosts.TAGS, *FIELDS])
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "wide.parquet")
            pq.write_table(pa.concat_tables(workload.hours()), path)
            self.execute(f"INSERT INTO cpu ({columns}) SELECT * FROM file('{path}', Parquet)")
        self.execute("OPTIMIZE TABLE cpu FINAL")

    def _create(self, table: str, labels: Sequence[str], values: Sequence[str], sort_key: Sequence[str]) -> None:
        columns = [
            *(f"{label} LowCardinality(String) CODEC(ZSTD)" for label in labels),
            "time DateTime64(3, 'UTC') CODEC(Delta, ZSTD)",
            *(f"{value} Float64 CODEC(ZSTD)" for value in values),
        ]
        order = ", ".join([*sort_key, "time"])
        self.execute(f"CREATE TABLE {table} ({', '.join(columns)}) ENGINE = MergeTree ORDER BY ({order})")
