"""The three servers that are compared."""

import json
import resource
import subprocess
import time
from functools import cached_property
from pathlib import Path
from typing import ClassVar, Self

import harness.server
from clients import Grpc
from harness.server import ENVIRONMENT, HOST, Node, RequestError

HERRINGBONE, PROMETHEUS, VICTORIAMETRICS = "Herringbone", "Prometheus", "VictoriaMetrics"


class Server(harness.server.Server):
    """Runs while it is used as a context manager."""

    name: ClassVar[str]

    @property
    def directory(self) -> Path:
        """Contains the data directory, and has room for the files of a case."""
        return self.data.parent

    def __enter__(self) -> Self:
        self.directory.mkdir(exist_ok=True)
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def cpu(self) -> float:
        return self.processes.cpu_seconds()

    def finish_writes(self) -> None:
        """Makes acknowledged writes visible, and waits for the work that they started."""
        self.wait_until_idle()

    def wait_until_idle(self) -> None:
        for _ in range(400):
            before = self.cpu()
            time.sleep(0.05)
            if self.cpu() - before < 0.001:
                return


class Herringbone(Server, Node):
    name = HERRINGBONE

    def __init__(self, binary: Path, data: Path) -> None:
        # With this much memory, unflushed data stays unflushed at any scale.
        super().__init__(binary, data, {"storage": {"memory_per_generation": "2GiB"}})
        self.client_cpu = 0.0

    @cached_property
    def otlp(self) -> Grpc:
        return Grpc(self.otlp_port)

    def command(self, *arguments: str) -> None:
        """Runs a client command. It does part of the work, so its CPU time counts as the node's."""
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        command = [str(self.binary), *arguments, f"--url=http://{HOST}:{self.port}"]
        result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, env=ENVIRONMENT, check=False)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        self.client_cpu += after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        if result.returncode:
            raise RequestError(f"herringbone {arguments[0]}: {result.stderr[-300:]!r}")

    def cpu(self) -> float:
        return super().cpu() + self.client_cpu

    def move_to_files(self) -> None:
        self.post("/-/flush")
        self.post("/-/compact")
        self.wait_until_idle()


class Prometheus(Server):
    name = PROMETHEUS

    def arguments(self) -> list[str]:
        configuration = self.configuration({"storage": {"exemplars": {"max_exemplars": 5_000_000}}})
        return [
            f"--storage.tsdb.path={self.data}",
            f"--config.file={configuration}",
            f"--web.listen-address={HOST}:{self.port}",
            "--web.enable-admin-api",
            "--web.enable-remote-write-receiver",
            "--web.enable-otlp-receiver",
            "--enable-feature=exemplar-storage",
        ]

    def on_blocks(self) -> Prometheus:
        """Returns a second server that has the same samples in a block, and an empty head."""
        snapshot = json.loads(self.post("/api/v1/admin/tsdb/snapshot"))["data"]["name"]
        other = Prometheus(self.binary, self.directory / "blocks" / "data")
        other.directory.mkdir()
        (self.data / "snapshots" / snapshot).rename(other.data)
        return other


class VictoriaMetrics(Server):
    name = VICTORIAMETRICS
    ready_path = "/health"

    def arguments(self) -> list[str]:
        return [
            f"-storageDataPath={self.data}",
            f"-httpListenAddr={HOST}:{self.port}",
            "-search.maxSeries=10000000",
            "-search.latencyOffset=1ms",
            "-enableMetadata",
        ]

    def finish_writes(self) -> None:
        self.get("/internal/force_flush")
        super().finish_writes()

    def move_to_files(self) -> None:
        """It would do this by itself within seconds, in the middle of a measurement."""
        self.get("/snapshot/create")
        self.get("/internal/force_merge")
        self.wait_until_idle()
