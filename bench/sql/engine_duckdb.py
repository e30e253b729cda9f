"""Plain DuckDB, on Herringbone's compacted files or on its own tables."""

from collections.abc import Iterable
from pathlib import Path

import pyarrow as pa

import engine_herringbone
from embedded import Embedded
from engine import Metric, all_labels
from statement import Dialect, Statement
from workload import Workload

DIALECT = Dialect(
    # Integer arithmetic, because DuckDB's time_bucket is slow on timestamps with a time zone.
    bucket=lambda seconds: f"make_timestamp(epoch_us(time) // {seconds}000000 * {seconds}000000)",
    macros={**engine_herringbone.DIALECT.macros, "LAST": "arg_max({all})"},
)


class _Database:
    def __init__(self, path: Path) -> None:
        import duckdb  # Only the child process loads the library.

        self._connection = duckdb.connect(
            path,
            config={
                "autoinstall_known_extensions": False,
                "allocator_flush_threshold": "1MB",
                "enable_external_file_cache": False,
            },
        )
        self._connection.execute("SET TimeZone = 'UTC'; SET enable_progress_bar = false")
        self._table = pa.table({})

    def execute(self, sql: str) -> None:
        self._table = self._connection.execute(sql).to_arrow_table()

    def result(self) -> pa.Table:
        return self._table

    def close(self) -> None:
        self._connection.close()


class DuckDB(Embedded):
    def __init__(self, directory: Path) -> None:
        super().__init__(_Database, directory / "duckdb.db")

    def text(self, statement: Statement) -> str | None:
        return None if statement.uses_promql else DIALECT.translate(statement.sql)

    def prepare(self) -> None:
        pass

    def load_views(self, metrics: dict[str, Metric]) -> None:
        for name, metric in metrics.items():
            self.execute(f"CREATE VIEW {name} AS {_select(name, metric['labels'], metric['files'])}")
        labels = ", ".join(all_labels(metrics))
        files = [path for metric in metrics.values() for path in metric["files"]]
        self.execute(f"CREATE VIEW samples AS SELECT __name__, time, value, {labels} FROM {_scan(files)}")
        self.execute("CHECKPOINT")

    def load_tables(self, workload: Workload, metrics: dict[str, Metric]) -> None:
        # A table gets only the labels that statements name. That is its best case, and loads several times faster.
        used = {*workload.sort_key, "job", "instance", "owner_name"}
        for name, metric in metrics.items():
            labels = [label for label in metric["labels"] if label in used]
            self.execute(f"CREATE TABLE {name} AS {_select(name, labels, metric['files'])}")
        union = " UNION ALL BY NAME ".join(f"SELECT '{name}' AS __name__, * FROM {name}" for name in metrics)
        self.execute(f"CREATE VIEW samples AS {union}")
        self.execute("CHECKPOINT")


def _select(metric: str, labels: Iterable[str], files: Iterable[str]) -> str:
    return f"SELECT time, value, {', '.join(labels)} FROM {_scan(files)} AND __name__ = '{metric}'"


def _scan(files: Iterable[str]) -> str:
    return f"read_parquet({sorted(set(files))}, union_by_name = true, hive_partitioning = false) WHERE NOT __stale__"
