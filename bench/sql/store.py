"""Prepares the data of a workload for each engine, and retains it between runs."""

import fcntl
import json
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from engine import Metric
from engine_clickhouse import ClickHouse
from engine_duckdb import DuckDB
from engine_herringbone import Herringbone, version
from harness.server import RequestError
from workload import Workload


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Keeps out other runs, which would take a part that is being prepared for an abandoned one, and delete it."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise RequestError(f"another run is using {directory}") from None
        yield


class Store:
    """One directory per part, which is prepared when it is first needed.

    A part is complete once the file NAME.done exists, so an interrupted run loses only the part that it was preparing.
    The store cannot be moved, because DuckDB's views and metrics.json contain absolute paths.
    """

    def __init__(self, directory: Path, workload: Workload, writer: Path, wait: int) -> None:
        self.workload = workload
        self._directory = directory
        self._writer = writer
        self._wait = wait
        self._builders: dict[str, Callable[[Path], None]] = {
            "flushed": self._build_flushed,
            "compacted": self._build_compacted,
            "clickhouse": self._build_clickhouse,
            "duckdb-parquet": self._build_duckdb_views,
            "duckdb-table": self._build_duckdb_tables,
        }

    def part(self, name: str) -> Path:
        path = self._directory / name
        done = path.with_suffix(".done")
        if not done.exists():
            print(f"Preparing {path}", file=sys.stderr)
            started = time.monotonic()
            if path.exists():
                shutil.rmtree(path)
            path.mkdir(parents=True)
            self._builders[name](path)
            done.write_text(version(self._writer))
            print(f"Prepared {path} in {time.monotonic() - started:.0f} s", file=sys.stderr)
        return path

    def written_by(self, name: str) -> str:
        """Returns the version of Herringbone that prepared a part."""
        return self.part(name).with_suffix(".done").read_text()

    def _build_flushed(self, path: Path) -> None:
        # Without timed flushes, the files do not depend on the speed of the machine.
        config = {"storage": {"flush_interval": "24h"}}
        with closing(Herringbone(self._writer, path, self._wait, config)) as node:
            for requests in self.workload.flushes():
                for request in requests:
                    node.write(request)
                node.flush()

    def _build_compacted(self, path: Path) -> None:
        shutil.copytree(self.part("flushed"), path, dirs_exist_ok=True)
        config = {"compaction": {"settle": "0s", "duty_under_load": 1}}
        with closing(Herringbone(self._writer, path, self._wait, config)) as node:
            node.compact()
            (self._directory / "metrics.json").write_text(json.dumps(node.metrics()))

    def _build_clickhouse(self, path: Path) -> None:
        metrics = self._metrics()
        with closing(ClickHouse(path)) as engine:
            engine.load(self.workload, metrics)

    def _build_duckdb_views(self, path: Path) -> None:
        metrics = self._metrics()
        with closing(DuckDB(path)) as engine:
            engine.load_views(metrics)

    def _build_duckdb_tables(self, path: Path) -> None:
        metrics = self._metrics()
        with closing(DuckDB(path)) as engine:
            engine.load_tables(self.workload, metrics)

    def _metrics(self) -> dict[str, Metric]:
        self.part("compacted")
        metrics: dict[str, Metric] = json.loads((self._directory / "metrics.json").read_text())
        return metrics
