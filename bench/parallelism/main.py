"""Measures how many cores each stage could keep busy. Run it with make bench-parallelism; see ../README.md."""

import argparse
import contextlib
import http.client
import random
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from gotrace import Trace
from harness import arguments, command
from harness.protobuf import double, integer, message, string
from harness.server import ENVIRONMENT, HOST, TIMEOUT, Node
from harness.snappy import snappy

INTERVAL, SCRAPES = 15_000, 72  # Milliseconds, and samples per series and flush.
FLUSHES = 4  # The last one makes merges due.
SPAN, DAY = SCRAPES * INTERVAL, 86_400_000
SERIES_PER_POD, PODS_PER_REQUEST = 100, 10

# The functions whose CPU samples count for each stage.
STAGES = {
    "replay": ["storage/head.(*Replay).", "storage.(*Store).readSegment"],
    "flush": ["storage.(*Store).flush", "storage.(*Store).write", "herringbone/storage/block."],
    "compaction": ["herringbone/compactor/merge."],
    "query": ["herringbone/promql", "herringbone/storage/read.", "herringbone/storage/block."],
}
QUERY = 'sum by (namespace) (rate(http_request_duration_seconds_bucket{cluster="prod"}[5m]))'


class TracedNode(Node):
    ready_path = "/debug/pprof/cmdline"  # It responds during the replay.

    def await_replay(self) -> None:
        self.when_available("GET", "/-/ready", wait=TIMEOUT)

    @contextlib.contextmanager
    def recording(self, data: bytearray) -> Iterator[None]:
        """Appends a trace with CPU samples to data. The node records until the connections are closed."""
        profile, trace = (http.client.HTTPConnection(HOST, self.port) for _ in range(2))
        profile.request("GET", "/debug/pprof/profile?seconds=3600")
        trace.request("GET", "/debug/pprof/trace?seconds=3600")
        sockets, response = [profile.sock, trace.sock], trace.getresponse()

        def read() -> None:
            with contextlib.suppress(OSError, http.client.HTTPException):
                while part := response.read1():
                    data.extend(part)

        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        yield
        time.sleep(4)  # The runtime writes the stacks of its samples once a second.
        for connection in sockets:
            connection.shutdown(socket.SHUT_RDWR)
        reader.join()
        time.sleep(1)  # The node allows one recording at a time.


def pod_labels(pod: int) -> list[bytes]:
    """Returns the labels of a pod's series. One histogram has 36 of them, as in herringbone bench kubernetes."""
    common = {
        "cluster": "prod",
        "namespace": f"team-{pod // 10 % 50}",
        "pod": f"app-{pod // 10}-{pod * 2654435761 % 2**32:08x}",
        "instance": f"node-{pod // 30}:10250",
        "job": f"app-{pod // 10}",
    }
    buckets = [
        {"__name__": "http_request_duration_seconds_bucket", "handler": f"/{i // 12}", "le": str(2 ** (i % 12))}
        for i in range(36)
    ]
    counters = [
        {"__name__": f"container_{i // 2}_total", "container": f"c{i % 2}", "id": f"/kubepods/{pod:032x}/{i % 2}"}
        for i in range(SERIES_PER_POD - len(buckets))
    ]
    return [
        b"".join(message(1, string(1, name), string(2, value)) for name, value in sorted((common | own).items()))
        for own in buckets + counters
    ]


def counter_samples(start: int, rng: random.Random) -> bytes:
    rate, value, samples = rng.choice([0, 0, 1, 10, 1000]), rng.randrange(10**6), []
    for scrape in range(SCRAPES):
        value += rng.randrange(rate + 1)
        samples.append(message(2, double(1, value), integer(2, start + scrape * INTERVAL)))
    return b"".join(samples)


def write(node: Node, pods: Sequence[list[bytes]], start: int) -> None:
    rng = random.Random(start)
    counters = [counter_samples(start, rng) for _ in range(2000)]
    headers = {"Content-Encoding": "snappy", "Content-Type": "application/x-protobuf"}
    for first in range(0, len(pods), PODS_PER_REQUEST):
        some = pods[first : first + PODS_PER_REQUEST]
        body = b"".join(message(1, labels, rng.choice(counters)) for pod in some for labels in pod)
        node.when_available("POST", "/api/v1/write", snappy(body), headers, wait=TIMEOUT)


def run_stages(node: TracedNode, series: int, cores: int) -> None:
    @contextlib.contextmanager
    def stage(name: str) -> Iterator[None]:
        data = bytearray()
        with node.recording(data):
            yield
        usage = Trace(bytes(data)).usage(STAGES[name], cores)
        if not usage.cpu_seconds:
            sys.exit(f"bench-parallelism: the trace has no CPU samples of the stage {name}")
        print(f"| {name} | {usage.cpu_seconds:.1f} | {usage.usable_cores:.1f} |", flush=True)

    pods = [pod_labels(pod) for pod in range(series // SERIES_PER_POD)]
    start = (int(time.time() * 1000) - FLUSHES * SPAN) // INTERVAL * INTERVAL
    if start // DAY != (start + FLUSHES * SPAN) // DAY:  # Each flush must be within one day.
        start -= FLUSHES * SPAN
    print("| Stage | CPU seconds | Usable cores, at most |\n|---|--:|--:|", flush=True)

    write(node, pods, start)
    node.kill()
    node.start()
    with stage("replay"):
        node.await_replay()
    node.post("/-/flush")  # Only the first flush sorts all series.
    write(node, pods, start + SPAN)
    with stage("flush"):
        node.post("/-/flush")
    write(node, pods, start + 2 * SPAN)
    node.post("/-/flush")
    write(node, pods, start + 3 * SPAN)
    with stage("compaction"):
        node.post("/-/flush")
        node.post("/-/compact")
    with stage("query"):
        for step in range(15, 20):  # Different steps bypass the results cache.
            times = {"start": start / 1000, "end": (start + FLUSHES * SPAN) / 1000, "step": step}
            node.get("/api/v1/query_range", {"query": QUERY, **times})


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=arguments.binary, required=True, help="the Herringbone server")
    parser.add_argument("--series", type=int, default=1_000_000, help="active series (default: %(default)s)")
    parser.add_argument("--cores", type=int, default=32, help="the node's GOMAXPROCS (default: %(default)s)")
    options = parser.parse_args()
    ENVIRONMENT["GOMAXPROCS"] = str(options.cores)
    with tempfile.TemporaryDirectory() as directory:
        # The query reads more samples than the default limit allows.
        node = TracedNode(options.binary, Path(directory, "data"), {"query": {"max_samples": 10**9, "timeout": "10m"}})
        node.start()
        try:
            node.await_replay()
            run_stages(node, options.series, options.cores)
        finally:
            node.kill()
    return 0


if __name__ == "__main__":
    command.run("bench-parallelism", main)
