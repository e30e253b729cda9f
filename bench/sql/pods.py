"""The data of the pods workload."""

import hashlib
from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

import pods_questions
import pods_statements
import remote_write
from statement import START_MS, Statement
from workload import Request

MINUTE_MS = 60_000
MINUTES_PER_FLUSH = 360
FLUSHES = 28
SERIES_PER_REQUEST = 200

# The fraction of requests in each bucket of the latency histogram.
BUCKETS = {"0.01": 0.3, "0.1": 0.8, "0.5": 0.97, "1": 0.995, "+Inf": 1}


class Pods:
    """A week of a Kubernetes cluster, scraped every minute, as remote write.

    Each slot holds one pod at a time. In seven slots of ten, a new generation replaces it every 12 to 96 hours.
    """

    name = "pods"
    sort_key: Sequence[str] = ("namespace", "pod", "container", "resource", "code", "le")

    def __init__(self, scale: float) -> None:
        self.slots = max(10, int(150 * scale))

    def statements(self) -> list[Statement]:
        return pods_statements.statements() + pods_questions.statements()

    def flushes(self) -> Iterator[list[Request]]:
        for flush in range(FLUSHES):
            rng = np.random.default_rng(flush)
            requests = []
            pending: list[bytes] = []
            for slot in range(self.slots):
                pending += self._encode_slot(slot, flush * MINUTES_PER_FLUSH, rng)
                if len(pending) > SERIES_PER_REQUEST or slot == self.slots - 1:
                    requests.append(remote_write.request(pending))
                    pending = []
            yield requests

    def _encode_slot(self, slot: int, first_minute: int, rng: np.random.Generator) -> Iterator[bytes]:
        """Yields the encoded series of a slot's pods for one flush."""
        lifetime = (12 + slot * 29 % 85) * 60 if slot % 10 >= 3 else 1 << 30
        # The minute before the first shows whether a pod has just ended.
        minutes = first_minute + np.arange(-1, MINUTES_PER_FLUSH)
        generations, ages = np.divmod(minutes + slot * 7919 % lifetime, lifetime)
        for generation in np.unique(generations):
            alive = generations == generation
            found_gone = np.roll(alive, 1) & ~alive
            scraped = (alive | found_gone) & (minutes >= first_minute)
            times = START_MS + minutes[scraped] * MINUTE_MS + 1 + slot * 4999 % 59_000
            for metric, labels, values in self._series(slot, generation, ages[scraped], rng):
                values.view(np.uint64)[found_gone[scraped]] = remote_write.STALE_NAN_BITS
                yield remote_write.time_series(labels | {"__name__": metric}, times, values)

    def _series(
        self, slot: int, generation: int, age: NDArray[np.int64], rng: np.random.Generator
    ) -> Iterator[tuple[str, dict[str, str], NDArray[np.float64]]]:
        """Yields the metric, labels and values of each series of one pod, whose age is in minutes."""
        scrapes = len(age)
        digest = hashlib.sha512(f"{slot} {generation}".encode()).hexdigest()
        app = f"app-{slot // 5}"
        node = f"node-{int(digest[15:19], 16) % (self.slots // 20 + 1)}"
        uid = digest[20:56]
        pod = {"cluster": "prod", "namespace": f"team-{slot // 5 % 20}", "pod": f"{app}-{digest[:10]}-{digest[10:15]}"}
        kubelet = pod | {
            "job": "kubelet",
            "instance": node + ":10250",
            "node": node,
            "metrics_path": "/metrics/cadvisor",
        }
        state = pod | {"job": "kube-state-metrics", "instance": "kube-state-metrics:8080", "uid": uid}
        target = pod | {
            "job": app,
            "instance": f"pod-{digest[56:64]}:8080",
            "container": "app",
            "service": app,
            "endpoint": "http",
        }
        # Some containers restart, which resets their counters.
        running = (age % 1500 if slot % 7 == 0 else age) + rng.random(scrapes)

        for i, container in enumerate(["app", "proxy"]):
            name = hashlib.sha256((digest + container).encode()).hexdigest()
            cadvisor = kubelet | {
                "container": container,
                "id": f"/kubepods/burstable/pod{uid}/{name}",
                "name": name,
                "image": f"images.example/{app}/{container}:v1",
            }
            yield "container_cpu_usage_seconds_total", cadvisor, np.round(running * (1 + (slot + i) % 40), 6)
            pages = 20_000 + slot * 97 % 50_000 + age % 4000 * (slot % 11) + rng.integers(500, size=scrapes)
            yield "container_memory_working_set_bytes", cadvisor, 4096.0 * pages
            for resource, requested in ("cpu", 0.5), ("memory", 2.0**29):
                labels = state | {"container": container, "node": node, "resource": resource}
                yield "kube_pod_container_resource_requests", labels, np.full(scrapes, requested)

        yield "kube_pod_owner", state | {"owner_kind": "ReplicaSet", "owner_name": app}, np.ones(scrapes)
        yield "up", target, 1.0 * (rng.random(scrapes) > 0.001)
        yield "process_open_fds", target, 1.0 * rng.integers(20, 60, size=scrapes)
        yield "process_max_fds", target, np.full(scrapes, 1024.0)
        for code, per_minute in ("200", 3000), ("500", 3):
            yield "http_requests_total", target | {"code": code}, np.floor(running * per_minute)
        if slot % 5 == 0:
            for le, fraction in BUCKETS.items():
                yield "http_request_duration_seconds_bucket", target | {"le": le}, np.floor(running * 3000 * fraction)
