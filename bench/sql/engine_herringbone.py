"""Runs a Herringbone node, and talks to it over HTTP."""

import contextlib
import os
import subprocess
import urllib.parse
from collections.abc import Mapping
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from engine import Metric
from harness.server import Node, RequestError
from statement import Dialect, Statement
from workload import Request

DIALECT = Dialect(
    bucket=lambda seconds: f"time_bucket(INTERVAL '{seconds // 60} minutes', time)",
    macros={
        "LAST": "last({all})",
        "PREVIOUS": "lag({all})",
        "QUANTILE": "quantile_cont({1}, {0})",
        "SECONDS": "epoch({0})",
        "SERIES": "{all}",
    },
)

CONFIG: Mapping[str, object] = {
    "compaction": {"enabled": False},  # The files must not change during a run.
    "query": {"keep_results": False},  # Every repetition must be evaluated.
    "sql": {"timeout": "10m"},  # The default of sql.max_timeout.
}


class Herringbone:
    """A node on a data directory."""

    def __init__(self, binary: Path, directory: Path, wait: int, config: Mapping[str, object] | None = None) -> None:
        self._wait = wait
        self._response = b""
        self.node = Node(binary, directory, {**CONFIG, **(config or {})})
        self.node.start(wait)
        self.processes = self.node.processes
        try:
            self._first_column("SELECT 1")  # Starts a worker, which must not count towards the first statement.
        except BaseException:
            self.close()
            raise

    def text(self, statement: Statement) -> str:
        return DIALECT.translate(statement.herringbone or statement.sql)

    def prepare(self) -> None:
        # Workers lower their priority. On a busy machine, they would wait far longer than the other engines.
        for pid in self.processes.children():
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PGRP, pid, os.getpriority(os.PRIO_PROCESS, 0))

    def execute(self, sql: str) -> None:
        path, headers, body = _sql_request(sql)
        with contextlib.closing(self.node.connection):  # As over the other protocols, each statement connects anew.
            self._response = self.node.post(path, body=body, headers=headers)

    def result(self) -> pa.Table:
        return pa.ipc.open_stream(self._response).read_all()

    def close(self) -> None:
        self.node.stop()

    def write(self, request: Request) -> None:
        self._post_when_available(request)

    def flush(self) -> None:
        self.write(Request("/-/flush", {}, b""))

    def compact(self) -> None:
        self.write(Request("/-/compact", {}, b""))

    def sample_files(self) -> list[Path]:
        names = self._first_column("SELECT name FROM system.files WHERE kind = 'samples' ORDER BY min_time")
        return [self.node.data / "objects" / name for name in names]

    def metrics(self) -> dict[str, Metric]:
        metrics: dict[str, Metric] = {}
        for path in self.sample_files():
            names = pq.read_table(path, columns=["__name__"], read_dictionary=["__name__"], partitioning=None)[0]
            for name in names.unique().to_pylist():
                metrics.setdefault(name, Metric(files=[], labels=[]))["files"].append(str(path))
        for name, metric in metrics.items():
            metric["labels"] = self._first_column(f"DESCRIBE {name}")[2:]  # After time and value.
        return metrics

    def _first_column(self, sql: str) -> list[str]:
        self._response = self._post_when_available(_sql_request(sql))
        values: list[str] = self.result()[0].to_pylist()
        return values

    def _post_when_available(self, request: Request) -> bytes:
        with contextlib.closing(self.node.connection):
            return self.node.when_available("POST", request.path, request.body, request.headers, wait=self._wait)


def _sql_request(sql: str) -> Request:
    form = urllib.parse.urlencode({"query": sql, "format": "arrow"})
    return Request("/api/v1/sql", {"Content-Type": "application/x-www-form-urlencoded"}, form.encode())


def version(binary: Path) -> str:
    process = subprocess.run([binary, "--version"], capture_output=True, text=True, check=False)
    if process.returncode != 0:
        raise RequestError(f"{binary} --version exited with code {process.returncode}: {process.stderr}")
    return (process.stdout or process.stderr).partition("\n")[0]
