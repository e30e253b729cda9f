"""Runs a server as a temporary process on loopback ports, and talks to it over HTTP."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import time
import urllib.parse
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import ClassVar

from harness.usage import ProcessTree

HOST = "127.0.0.1"
TIMEOUT = 900  # Seconds. It is longer than the timeout of a SQL statement.
MAX_IDLE = 30  # Seconds, after which a server may have closed a connection.

# Go's garbage collector has its default settings, and nothing looks for the credentials of a cloud.
ENVIRONMENT = {name: value for name, value in os.environ.items() if name not in ("GOGC", "GOMEMLIMIT")}
ENVIRONMENT["AWS_EC2_METADATA_DISABLED"] = "true"

Params = Mapping[str, str | float | Sequence[str]]
Headers = Mapping[str, str]


class RequestError(Exception):
    """A server or an embedded database did not start, or failed a request."""

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status  # Of the HTTP response, if there was one.


class Server:
    """Its configuration and its server log are written next to its data directory."""

    ready_path: ClassVar[str] = "/-/ready"

    def __init__(self, binary: Path, data: Path) -> None:
        self.binary = binary
        self.data = data
        self._reserved_ports = contextlib.ExitStack()
        self.port = self.reserve_port()
        self.connection = http.client.HTTPConnection(HOST, self.port, timeout=TIMEOUT)
        self._last_request = 0.0

    def reserve_port(self) -> int:
        """Returns a free port. It stays bound until the start, so that no two ports of a server are the same."""
        listener = self._reserved_ports.enter_context(socket.socket())
        listener.bind((HOST, 0))
        return int(listener.getsockname()[1])

    def arguments(self) -> list[str]:
        raise NotImplementedError

    def configuration(self, settings: Mapping[str, object]) -> Path:
        path = self.data.with_suffix(".yml")
        path.write_text(json.dumps(settings))
        return path

    def start(self, wait: float = TIMEOUT) -> None:
        self._reserved_ports.close()
        command = [str(self.binary), *self.arguments()]
        log = self.data.with_suffix(".log")
        with log.open("wb") as output:
            self.process = subprocess.Popen(command, stdout=output, stderr=output, env=ENVIRONMENT)
        self.processes = ProcessTree(self.process.pid)
        try:
            self.when_available("GET", self.ready_path, wait=wait)
        except BaseException as error:
            self.kill()
            error.add_note(f"{self.binary} did not start. Its server log ends with:\n{log.read_text()[-2000:]}")
            raise

    def stop(self) -> None:
        self.connection.close()
        self.process.terminate()
        self.process.wait()

    def kill(self) -> None:
        self.connection.close()
        self.process.kill()
        self.process.wait()

    def get(self, path: str, params: Params | None = None, headers: Headers | None = None) -> bytes:
        return self._request("GET", _target(path, params), None, headers)

    def post(self, path: str, params: Params | None = None, body: bytes = b"", headers: Headers | None = None) -> bytes:
        return self._request("POST", _target(path, params), body, headers)

    def when_available(
        self, method: str, target: str, body: bytes | None = None, headers: Headers | None = None, *, wait: float
    ) -> bytes:
        """Retries a request while the server is starting or overloaded. Measured requests are never retried."""
        deadline = time.monotonic() + wait
        while True:
            try:
                return self._request(method, target, body, headers)
            except RequestError as error:
                unavailable = error.status in (None, HTTPStatus.SERVICE_UNAVAILABLE)
                if not unavailable or self.process.poll() is not None or time.monotonic() > deadline:
                    raise
            time.sleep(0.1)

    def _request(self, method: str, target: str, body: bytes | None, headers: Headers | None) -> bytes:
        if time.monotonic() - self._last_request > MAX_IDLE:
            self.connection.close()
        request = f"{self.binary.name} {target.partition('?')[0]}"
        try:
            self.connection.request(method, target, body, headers or {})
            response = self.connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            raise RequestError(f"{request}: {error!r}") from error
        self._last_request = time.monotonic()
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            reason = content[:1000].decode(errors="replace").strip()
            raise RequestError(f"{request}: HTTP {response.status}: {reason}", response.status)
        return content


class Node(Server):
    """A Herringbone node with all of its listeners."""

    def __init__(self, binary: Path, data: Path, settings: Mapping[str, object]) -> None:
        super().__init__(binary, data)
        self._settings = settings
        self.postgres_port, self.flight_port, self.otlp_port = (self.reserve_port() for _ in range(3))

    def arguments(self) -> list[str]:
        listeners = {
            "postgres": {"listen": f"{HOST}:{self.postgres_port}"},
            "flight": {"listen": f"{HOST}:{self.flight_port}"},
        }
        return [
            "run",
            f"--data.dir={self.data}",
            f"--config.file={self.configuration({**self._settings, **listeners})}",
            f"--web.listen-address={HOST}:{self.port}",
            f"--web.grpc-listen-address={HOST}:{self.otlp_port}",
            "--web.enable-admin-api",
            "--self-monitoring=false",
        ]


def _target(path: str, params: Params | None) -> str:
    return f"{path}?{urllib.parse.urlencode(params, doseq=True)}" if params else path
