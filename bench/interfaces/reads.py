"""The cases that read through the Prometheus API."""

import gzip
import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from data import CPU, LATENCY, REQUESTS, SENSOR, DataSet
from harness.protobuf import Message, integer, message, read_varint, string
from harness.server import Params
from harness.snappy import snappy
from measure import ALONE, WITH_PROMETHEUS, WITH_VICTORIAMETRICS, Case
from servers import VICTORIAMETRICS, Server
from wire import unsnappy, xor_samples

Answer = Callable[[Server, bytes], object]

POD, NAMESPACE, CLUSTER = '{pod="$pod"}', '{namespace="$namespace"}', '{cluster="$cluster"}'
SITE = '{site="$cluster"}'
NAME_SEARCH = '{__name__=~".*$subsystem_b.*"}'
GZIP = {"Accept-Encoding": "gzip"}


def cases(data: DataSet) -> Iterator[Case]:
    # Federation comes first, because it finds samples only for a limited time. See data.FUTURE_MS.
    for group in (federation, queries, lookups, metadata, exemplars, remote_reads, cardinality):
        yield from group(data)


def inflated(response: bytes) -> bytes:
    return gzip.decompress(response) if response.startswith(b"\x1f\x8b") else response


def payload(response: bytes) -> Any:
    return json.loads(inflated(response))["data"]


def label_set(labels: Mapping[str, str]) -> list[tuple[str, str]]:
    return sorted(labels.items())


def query_result(server: Server, response: bytes) -> object:
    data = payload(response)
    if data["resultType"] == "scalar":
        return [([], [float(data["result"][1])])]
    points = ((label_set(s["metric"]), s.get("values") or [s["value"]]) for s in data["result"])
    return sorted((labels, [float(value) for _, value in values]) for labels, values in points)


def rate_result(server: Server, response: bytes) -> object:
    """MetricsQL does not extrapolate rates, so only its series are compared."""
    if server.name != VICTORIAMETRICS:
        return query_result(server, response)
    return [(labels, None) for labels in sorted(label_set(s["metric"]) for s in payload(response)["result"])]


def queries(data: DataSet) -> Iterator[Case]:
    def query(kind: str, name: str, expression: str, headers: Mapping[str, str] | None = None) -> Case:
        def send(server: Server, variant: int) -> bytes:
            start, end = data.window(variant)
            params: Params = {"query": data.fill(expression, variant), "nocache": 1}
            if kind == "instant":
                return server.get("/api/v1/query", {**params, "time": end}, headers)
            return server.get("/api/v1/query_range", {**params, "start": start, "end": end, "step": 30}, headers)

        return Case(
            f"{kind}/{name}", send, rate_result if "rate(" in expression else query_result, compressed=bool(headers)
        )

    yield query("instant", "constant", "1+1")
    yield query("instant", "raw-samples", POD + "[30m]")
    yield query("instant", "count-by-name", f"count by (__name__) ({CLUSTER})")
    for kind in ("instant", "range"):
        yield query(kind, "pod", f"rate({CPU}{POD}[5m])")
        yield query(kind, "namespace", REQUESTS + NAMESPACE)
        yield query(kind, "sum-rate", f"sum by (namespace) (rate({REQUESTS}{CLUSTER}[5m]))")
        yield query(kind, "quantile", f"histogram_quantile(0.9, sum by (le, route) (rate({LATENCY}{NAMESPACE}[5m])))")
        yield query(kind, "join", f"{REQUESTS}{NAMESPACE} / on (pod) group_left sum by (pod) ({CPU}{NAMESPACE})")
    yield query("range", "long-series", f"max_over_time({SENSOR}{SITE}[1m]) + 0")
    yield query("range", "namespace-gzip", REQUESTS + NAMESPACE, GZIP)


def strings(server: Server, response: bytes) -> object:
    return sorted(payload(response))


def series_list(server: Server, response: bytes) -> object:
    return sorted(map(label_set, payload(response)))


def count(server: Server, response: bytes) -> object:
    """With a limit, each server may choose other results."""
    return len(payload(response))


def lookups(data: DataSet) -> Iterator[Case]:
    def lookup(name: str, path: str, *selectors: str, limit: int = 0, headers: Mapping[str, str] | None = None) -> Case:
        def send(server: Server, variant: int) -> bytes:
            start, end = data.window(variant)
            params: Params = {"start": start, "end": end, "match[]": [data.fill(s, variant) for s in selectors]}
            return server.get(path, {**params, "limit": limit} if limit else params, headers)

        answer: Answer = count if limit else series_list if path == series else strings
        return Case(name, send, answer, compressed=bool(headers))

    labels, series = "/api/v1/labels", "/api/v1/series"
    names, pods = "/api/v1/label/__name__/values", "/api/v1/label/pod/values"
    yield lookup("labels/all", labels)
    yield lookup("labels/of-pod", labels, POD)
    yield lookup("labels/of-metric", labels, LATENCY)
    yield lookup("labels/of-cluster", labels, CLUSTER)
    yield lookup("labels/of-cluster-limit", labels, CLUSTER, limit=5)
    yield lookup("values/names", names)
    yield lookup("values/names-limit", names, limit=100)
    yield lookup("values/names-search", names, NAME_SEARCH)
    yield lookup("values/names-of-cluster", names, CLUSTER)
    yield lookup("values/pods", pods)
    yield lookup("values/pods-of-metric", pods, LATENCY)
    yield lookup("values/pods-of-metric-in-namespace", pods, CPU + NAMESPACE)
    yield lookup("values/pods-of-cluster", pods, CLUSTER)
    yield lookup("values/pods-of-cluster-limit", pods, CLUSTER, limit=10)
    yield lookup("values/namespaces-of-cluster", "/api/v1/label/namespace/values", CLUSTER)
    yield lookup("series/pod", series, POD)
    yield lookup("series/namespace", series, NAMESPACE)
    yield lookup("series/namespace-gzip", series, NAMESPACE, headers=GZIP)
    yield lookup("series/search", series, NAME_SEARCH)
    yield lookup("series/two-selectors", series, CPU + NAMESPACE, REQUESTS + NAMESPACE)
    yield lookup("series/cluster-limit", series, CLUSTER, limit=100)
    yield lookup("series/all-limit", series, '{__name__=~".+"}', limit=100)


def metadata(data: DataSet) -> Iterator[Case]:
    """Prometheus lists only the metadata of targets that it scrapes."""

    def entries(server: Server, response: bytes) -> object:
        return sorted(
            (name, entry["type"], entry["help"]) for name, found in payload(response).items() for entry in found
        )

    def lookup(name: str, params: Callable[[int], Params], answer: Answer) -> Case:
        return Case(
            name, lambda server, variant: server.get("/api/v1/metadata", params(variant)), answer, WITH_VICTORIAMETRICS
        )

    yield lookup("metadata/all", lambda variant: {"limit": 1_000_000 + variant}, entries)
    yield lookup(
        "metadata/metric", lambda variant: {"metric": data.fill("service0_$subsystem_bytes", variant)}, entries
    )
    yield lookup("metadata/limit", lambda variant: {"limit": 100 + variant}, count)


def exemplars(data: DataSet) -> Iterator[Case]:
    def found(server: Server, response: bytes) -> object:
        def points(series: Any) -> list[tuple[float, float, str]]:
            return [(e["timestamp"], float(e["value"]), e["labels"]["trace_id"]) for e in series["exemplars"]]

        return sorted((label_set(s["seriesLabels"]), points(s)) for s in payload(response))

    def query(name: str, selector: str, seconds: int) -> Case:
        def send(server: Server, variant: int) -> bytes:
            start, end = data.window(variant, seconds)
            expression = f"sum by (le) (rate({data.fill(selector, variant)}[5m]))"
            return server.get("/api/v1/query_exemplars", {"query": expression, "start": start, "end": end})

        return Case(name, send, found, WITH_PROMETHEUS, needs_head=True)

    yield query("exemplars/pod", LATENCY + POD, 3600)
    yield query("exemplars/namespace", LATENCY + NAMESPACE, 3600)
    yield query("exemplars/namespace-5m", LATENCY + NAMESPACE, 300)
    yield replace(query("exemplars/metric-without-any", REQUESTS + NAMESPACE, 3600), may_be_empty=True)


def remote_labels(series: Message) -> list[tuple[bytes, bytes]]:
    return [(label.raw(1), label.raw(2)) for label in series.each(1)]


def read_samples(server: Server, response: bytes) -> object:
    (result,) = Message(unsnappy(response)).each(1)
    return sorted((remote_labels(s), [(p.integers[2], p.double(1)) for p in s.each(2)]) for s in result.each(1))


def read_chunks(server: Server, response: bytes) -> object:
    """Counts the samples of all series, and decodes those of every twentieth."""
    chunks: dict[tuple[tuple[bytes, bytes], ...], list[bytes]] = {}
    at = 0
    while at < len(response):
        size, at = read_varint(response, at)
        at += 4  # The checksum
        for series in Message(response[at : at + size]).each(1):
            chunks.setdefault(tuple(remote_labels(series)), []).extend(chunk.raw(4) for chunk in series.each(2))
        at += size
    return [
        (
            labels,
            sum(int.from_bytes(c[:2], "big") for c in found),
            [] if i % 20 else [s for c in found for s in xor_samples(c)],
        )
        for i, (labels, found) in enumerate(sorted(chunks.items()))
    ]


def remote_reads(data: DataSet) -> Iterator[Case]:
    headers = {
        "Content-Type": "application/x-protobuf",
        "Content-Encoding": "snappy",
        "X-Prometheus-Remote-Read-Version": "0.1.0",
    }

    def read(name: str, streamed: bool, seconds: int | None, **matchers: str) -> Case:
        def send(server: Server, variant: int) -> bytes:
            start, end = data.window(variant, seconds) if seconds else (variant, data.now + 3600)
            equal = (
                message(3, string(2, label), string(3, data.fill(value, variant))) for label, value in matchers.items()
            )
            request = message(1, integer(1, start * 1000), integer(2, end * 1000), *equal) + integer(2, streamed)
            return server.post("/api/v1/read", body=snappy(request), headers=headers)

        return Case(name, send, read_chunks if streamed else read_samples, WITH_PROMETHEUS)

    for kind, streamed in (("samples", False), ("streamed", True)):
        yield read(f"read/{kind}-pod", streamed, 3600, pod="$pod")
        yield read(f"read/{kind}-namespace", streamed, 3600, __name__=REQUESTS, namespace="$namespace")
        yield read(f"read/{kind}-5m", streamed, 300, __name__=LATENCY, namespace="$namespace")
    yield read("read/streamed-whole-history", True, None, __name__=LATENCY, cluster="$cluster")
    yield read("read/streamed-long-series", True, None, __name__=SENSOR, site="$cluster")


def federation(data: DataSet) -> Iterator[Case]:
    def series(server: Server, response: bytes) -> object:
        """The values depend on the wall clock, so only the series are compared."""
        lines = re.findall(r"^(\w+)\{(.*)\} ", inflated(response).decode(), re.MULTILINE)
        return sorted((name, sorted(labels.split(","))) for name, labels in lines)

    def federate(name: str, selector: str, headers: Mapping[str, str] | None = None) -> Case:
        def send(server: Server, variant: int) -> bytes:
            return server.get("/federate", {"match[]": data.fill(selector, variant)}, headers)

        return Case(name, send, series, compressed=bool(headers))

    yield federate("federate/pod", POD)
    yield federate("federate/namespace", NAMESPACE)
    yield federate("federate/namespace-gzip", NAMESPACE, GZIP)


def cardinality(data: DataSet) -> Iterator[Case]:
    """Prometheus caches its status for each limit, so the limit varies. Answers are the three largest counts."""

    def largest(entries: Any, key: str) -> list[int]:
        return [entry[key] for entry in entries[:3]]

    def status(name: str, ranking: str, params: Mapping[str, str]) -> Case:
        def send(server: Server, variant: int) -> bytes:
            filled = {key: data.fill(value, variant) for key, value in params.items()}
            return server.get(
                "/api/v1/status/tsdb", {"topN" if server.name == VICTORIAMETRICS else "limit": 10 + variant, **filled}
            )

        return Case(name, send, lambda _, response: largest(payload(response)[ranking], "value"), needs_head=True)

    def mimir(name: str, params: Mapping[str, str], answer: Answer, versus: str) -> Case:
        def send(server: Server, variant: int) -> bytes:
            filled = {key: data.fill(value, variant) for key, value in params.items()}
            return server.get("/api/v1/cardinality/" + name.replace("-", "_"), {"limit": 10 + variant, **filled})

        return Case("cardinality/" + name, send, answer, ALONE, versus=[versus])

    def values_per_label(server: Server, response: bytes) -> object:
        return largest(json.loads(response)["cardinality"], "label_values_count")

    def series_per_value(server: Server, response: bytes) -> object:
        return largest(json.loads(response)["labels"][0]["cardinality"], "series_count")

    yield status("cardinality/status", "labelValueCountByLabelName", {})
    for case in (
        status("cardinality/status-of-namespace", "seriesCountByMetricName", {"match[]": NAMESPACE}),
        status("cardinality/status-focus", "seriesCountByFocusLabelValue", {"focusLabel": "namespace"}),
    ):
        yield replace(case, servers=WITH_VICTORIAMETRICS, needs_head=False)
    yield mimir("label-names", {}, values_per_label, versus="cardinality/status")
    yield mimir("label-values", {"label_names[]": "namespace"}, series_per_value, versus="cardinality/status-focus")
    yield mimir("active-series", {"selector": NAMESPACE}, series_list, versus="series/namespace")
