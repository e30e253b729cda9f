"""Runs a Herringbone node, and talks to it over HTTP."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import time
import urllib.parse
from collections.abc import Callable, Mapping
from http import HTTPStatus
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from engine import EngineError, Metric
from statement import Dialect, Statement
from usage import ProcessTree
from workload import Request

DIALECT = Dialect(
    bucket=lambda seconds: f"time_bucket(INTERVAL '{seconds // 60} minutes', time)",
    macros={
        "LAST": "last({all})",
        "PREVIOUS": "lag({all})",
        "QUANTILE": "quantile_cont({1}, {0})",
        "SECONDS": "epoch({0})",
        "SERIES": "row(*COLUMNS(* EXCLUDE (time, value)))",
    },
)

# The files must not change during a run, and every repetition must be evaluated.
CONFIG: Mapping[str, object] = {"compaction": {"enabled": False}, "query": {"keep_results": False}}

STATEMENT_TIMEOUT = "10m"  # The default of sql.max_timeout.


class Herringbone:
    """A node on a data directory. Its configuration and server log are written next to that directory."""

    def __init__(self, binary: Path, directory: Path, wait: int, config: Mapping[str, object] | None = None) -> None:
        self._directory = directory
        self._wait = wait
        self._port = _free_port()
        self._response = b""
        config_file = directory.with_suffix(".yml")
        config_file.write_text(json.dumps({**CONFIG, **(config or {})}))
        log_file = directory.with_suffix(".log")
        flags = [
            f"--data.dir={directory}",
            f"--config.file={config_file}",
            f"--web.listen-address=127.0.0.1:{self._port}",
            "--web.enable-admin-api",
            "--self-monitoring=false",
        ]
        with log_file.open("w") as log:
            self._process = subprocess.Popen([binary, *flags], stdout=log, stderr=log)
        self.processes = ProcessTree(self._process.pid)
        try:
            self._retry_while_unavailable(lambda: self.execute("SELECT 1"))
        except BaseException as error:
            self.close()
            error.add_note(f"{binary} did not start. Its server log:\n{log_file.read_text()}")
            raise

    def text(self, statement: Statement) -> str:
        return DIALECT.translate(statement.herringbone or statement.sql)

    def prepare(self) -> None:
        # Workers lower their priority. On a busy machine, they would wait far longer than the other engines.
        for pid in self.processes.children():
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PGRP, pid, os.getpriority(os.PRIO_PROCESS, 0))

    def execute(self, sql: str) -> None:
        form = urllib.parse.urlencode({"query": sql, "format": "arrow", "timeout": STATEMENT_TIMEOUT})
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        self._response = self._post(Request("/api/v1/sql", headers, form.encode()))

    def result(self) -> pa.Table:
        return pa.ipc.open_stream(self._response).read_all()

    def close(self) -> None:
        self._process.terminate()
        self._process.wait()

    def write(self, request: Request) -> None:
        self._retry_while_unavailable(lambda: self._post(request))

    def flush(self) -> None:
        self.write(Request("/-/flush", {}, b""))

    def compact(self) -> None:
        self.write(Request("/-/compact", {}, b""))

    def sample_files(self) -> list[Path]:
        names = self._first_column("SELECT name FROM system.files WHERE kind = 'samples' ORDER BY min_time")
        return [self._directory / "objects" / name for name in names]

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
        self._retry_while_unavailable(lambda: self.execute(sql))
        values: list[str] = self.result()[0].to_pylist()
        return values

    def _retry_while_unavailable(self, attempt: Callable[[], object]) -> None:
        """Waits out a node that is starting or overloaded. Measured statements are never retried."""
        deadline = time.monotonic() + self._wait
        while True:
            try:
                attempt()
                return
            except EngineError as error:
                unavailable = error.status in (None, HTTPStatus.SERVICE_UNAVAILABLE)
                if not unavailable or self._process.poll() is not None or time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    def _post(self, request: Request) -> bytes:
        try:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self._port)) as connection:
                connection.request("POST", request.path, request.body, request.headers)
                response = connection.getresponse()
                body = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise EngineError(f"{request.path}: {error!r}") from error
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise EngineError(f"HTTP {response.status}: {body.decode(errors='replace').strip()}", response.status)
        return body


def version(binary: Path) -> str:
    process = subprocess.run([binary, "--version"], capture_output=True, text=True, check=False)
    if process.returncode != 0:
        raise EngineError(f"{binary} --version exited with code {process.returncode}: {process.stderr}")
    return (process.stdout or process.stderr).partition("\n")[0]


def _free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])
