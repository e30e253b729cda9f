"""The data: pods with 200 series, exemplars and metadata each, and as many sensors with one long series."""

import random
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from itertools import accumulate
from typing import NamedTuple

from harness.protobuf import double, integer, message, string
from harness.snappy import snappy
from servers import Server
from wire import Sample

Labels = tuple[tuple[str, str], ...]

DURATION_MS = 75 * 60_000
INTERVAL_MS, SENSOR_INTERVAL_MS = 30_000, 1000
SAMPLES_PER_EXEMPLAR = 15
# Federation reads the five minutes before the wall clock.
# The samples reach into the future, so that it finds some throughout a run.
FUTURE_MS = 9 * 60_000

LATENCY, REQUESTS, CPU = "http_request_duration_seconds_bucket", "http_requests_total", "cpu_seconds_total"
SENSOR = "sensor_reading"
ROUTES = ("/", "/api/cart", "/api/orders", "/api/search")
BOUNDS = ("0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1.5", "2.5", "+Inf")
CODES = ("200", "204", "400", "404", "500")
MODES = ("idle", "iowait", "steal", "system", "user")
SUBSYSTEMS = ("cache", "queue", "pool", "disk", "heap", "index", "session", "worker", "client", "store")
GAUGES = (
    "bytes",
    "items",
    "limit",
    "errors",
    "waiting",
    "active",
    "idle",
    "age_seconds",
    "ratio",
    "size",
    "peak",
    "reserved",
)
CPUS = 4
CLUSTERS, NAMESPACES, PODS_PER_JOB = 2, 10, 10
SERIES_PER_POD = len(ROUTES) * (len(BOUNDS) + len(CODES)) + CPUS * len(MODES) + len(SUBSYSTEMS) * len(GAUGES)

REMOTE_WRITE_HEADERS = {
    "Content-Type": "application/x-protobuf",
    "Content-Encoding": "snappy",
    "X-Prometheus-Remote-Write-Version": "0.1.0",
}


class Wave(NamedTuple):
    """Identifies the samples of a series. Series share a few thousand waves, so that Python encodes each only once."""

    seed: int
    start_ms: int
    is_counter: bool
    factor: int = 1
    interval_ms: int = INTERVAL_MS


@cache
def samples(wave: Wave) -> list[Sample]:
    rng = random.Random(wave.seed)
    steps = range(DURATION_MS // wave.interval_ms)
    if wave.is_counter:
        values = [float(n * wave.factor) for n in accumulate(rng.randrange(1, 50) for _ in steps)]
    elif wave.seed % 2:
        values = [float(rng.randrange(1000))] * len(steps)
    else:
        values = [rng.randrange(100_000) / 100 for _ in steps]
    return [(wave.start_ms + i * wave.interval_ms, value) for i, value in enumerate(values)]


@dataclass(frozen=True, eq=False)
class Series:
    name: str
    labels: Labels
    wave: Wave

    def with_label(self, name: str, value: str) -> Series:
        return Series(self.name, tuple(sorted((*self.labels, (name, value)))), self.wave)

    @cached_property
    def all_labels(self) -> Labels:
        return (("__name__", self.name), *self.labels)

    @cached_property
    def encoded_labels(self) -> bytes:
        return b"".join(encode_label(*pair) for pair in self.all_labels)


@cache
def encode_label(name: str, value: str) -> bytes:
    return message(1, string(1, name), string(2, value))


@cache
def encode_samples(wave: Wave, steps: range) -> bytes:
    """Returns the samples as fields of a TimeSeries, which are the same in remote write 1.0 and 2.0."""
    return b"".join(message(2, double(1, value), integer(2, t)) for t, value in samples(wave)[steps.start : steps.stop])


def encode_exemplar(rng: random.Random, time_ms: int) -> bytes:
    trace = message(1, string(1, "trace_id"), string(2, rng.randbytes(16).hex()))
    return message(3, trace, double(2, rng.randrange(1000) / 1000), integer(3, time_ms))


def batches[T](items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    return (items[i : i + size] for i in range(0, len(items), size))


def remote_write(server: Server, request: bytes) -> None:
    server.post("/api/v1/write", body=snappy(request), headers=REMOTE_WRITE_HEADERS)


class DataSet:
    def __init__(self, pods: int, seed: int) -> None:
        self.rng = random.Random(seed)
        self.now = int(time.time())
        self.end_ms = self.now * 1000 + FUTURE_MS
        self.start_ms = self.end_ms - DURATION_MS
        self.first_wave = self.rng.randrange(1 << 30)
        self.pods: list[str] = []
        self.series: list[Series] = []
        for number in range(pods):
            self._add_pod(number)
        self.rng.shuffle(self.pods)
        self.sensors = [self._sensor(number) for number in range(pods)]

    def _sensor(self, number: int) -> Series:
        wave = Wave(self.first_wave + number % 19, self.start_ms, is_counter=False, interval_ms=SENSOR_INTERVAL_MS)
        return Series(SENSOR, (("sensor", str(number)), ("site", self.cluster(number))), wave)

    def _add_pod(self, number: int) -> None:
        job = f"service{number // PODS_PER_JOB}"
        pod = f"{job}-{self.rng.randbytes(5).hex()}"
        self.pods.append(pod)
        target = {
            "cluster": self.cluster(number // NAMESPACES),
            "namespace": self.namespace(number),
            "job": job,
            "pod": pod,
            "instance": f"10.{number // 250}.{number % 250}.{self.rng.randrange(250)}:8080",
            "node": f"node-{self.rng.randrange(1 + number // 4):04}",
        }
        start_ms = self.start_ms + self.rng.randrange(4) * 7_001

        def wave(is_counter: bool, choices: int = 200) -> Wave:
            return Wave(self.first_wave + self.rng.randrange(choices), start_ms, is_counter)

        def add(name: str, of: Wave, **labels: str) -> None:
            self.series.append(Series(name, tuple(sorted((target | labels).items())), of))

        for route in ROUTES:
            histogram = wave(True, choices=20)
            for i, bound in enumerate(BOUNDS):
                add(LATENCY, histogram._replace(factor=i + 1), route=route, le=bound)
            for code in CODES:
                add(REQUESTS, wave(True), route=route, code=code)
        for cpu in range(CPUS):
            for mode in MODES:
                add(CPU, wave(True), cpu=str(cpu), mode=mode)
        for subsystem in SUBSYSTEMS:
            for gauge in GAUGES:
                add(f"{job}_{subsystem}_{gauge}", wave(False))

    # Each request of a case has a number, its variant, from which these methods choose its matchers and times.

    def pod(self, variant: int) -> str:
        return self.pods[variant % len(self.pods)]

    def namespace(self, variant: int) -> str:
        return f"team-{variant % NAMESPACES}"

    def cluster(self, variant: int) -> str:
        return f"region-{variant % CLUSTERS}"

    def window(self, variant: int, seconds: int = 3600) -> tuple[int, int]:
        end = self.now - variant
        return end - seconds, end

    def fill(self, template: str, variant: int) -> str:
        """Replaces $pod, $namespace, $cluster and $subsystem."""
        subsystem = SUBSYSTEMS[variant % len(SUBSYSTEMS)]
        values = {
            "pod": self.pod(variant),
            "namespace": self.namespace(variant),
            "cluster": self.cluster(variant),
            "subsystem": subsystem,
        }
        for name, value in values.items():
            template = template.replace("$" + name, value)
        return template

    def load(self, servers: Sequence[Server]) -> None:
        for request in self._requests():
            for server in servers:
                remote_write(server, request)
        for server in servers:
            server.finish_writes()

    def _requests(self) -> Iterator[bytes]:
        for half in (0, 1):  # Prometheus rejects samples that are an hour older than its newest.
            for batch in (*batches(self.series, 1000), *batches(self.sensors, 20)):
                count = len(samples(batch[0].wave)) // 2
                steps = range(half * count, (half + 1) * count)
                yield b"".join(
                    message(1, s.encoded_labels, encode_samples(s.wave, steps), self._exemplars(s, steps))
                    for s in batch
                )
        counter, gauge = 1, 2
        kinds = {s.name: counter if s.wave.is_counter else gauge for s in self.series}
        yield b"".join(
            message(3, integer(1, kind), string(2, name), string(4, f"The current {name}."))
            for name, kind in kinds.items()
        )

    def _exemplars(self, series: Series, steps: range) -> bytes:
        if series.name != LATENCY:
            return b""
        chosen = steps[self.rng.randrange(SAMPLES_PER_EXEMPLAR) :: SAMPLES_PER_EXEMPLAR]
        return b"".join(encode_exemplar(self.rng, samples(series.wave)[step][0]) for step in chosen)
