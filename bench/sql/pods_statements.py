"""The statements of the pods workload. Times are hours since the start of its week."""

from statement import Statement, at, during

CPU = "container_cpu_usage_seconds_total"
MEMORY = "container_memory_working_set_bytes"
CONTAINER = "namespace, pod, container"

WEEK = during(0, 168)
LAST_DAY = during(144, 168)
LAST_HOUR = during(167, 168)
END = at(168)


def statements() -> list[Statement]:
    """Returns all rows, with each new form after the row that it replaces."""
    rows = _promql_reports() + _promql_analyses()
    for old in _raw_sample_recipes() + _aggregates():
        rows.append(old)
        if "SERIES(" in old.sql:
            rows.append(old.new_form("__series__", _partition_by_series_key(old.sql)))
        if old.name in SERIES_FUNCTION_FORMS:
            rows.append(old.new_form("series", SERIES_FUNCTION_FORMS[old.name]))
    return rows


def _partition_by_series_key(sql: str) -> str:
    before, _, rest = sql.partition("SERIES(")
    _, _, after = rest.partition(")")
    return f"{before}__series__{after}"


# By the name of the row that they replace.
SERIES_FUNCTION_FORMS = {
    "distinct-label": f"SELECT DISTINCT labels['namespace'] FROM series('{MEMORY}', {at(0)}, {END})",
    "distinct-label-of-all": f"""SELECT DISTINCT labels['namespace'] FROM series('{{__name__!=""}}', {at(0)}, {END})""",
    "series-per-metric-1d": (
        f"""SELECT labels['__name__'], count(*) FROM series('{{__name__!=""}}', {at(144)}, {END}) GROUP BY 1"""
    ),
}


def _on_steps(minutes: int, first_hour: float) -> str:
    """ClickHouse's stand-in for the steps of a range query: the samples of the minute before each step."""
    return f"{during(first_hour - 1 / 60, 168)} AND (intDiv(toUnixTimestamp(time), 60) + 1) % {minutes} = 0"


def _increase(table: str, keys: str, where: str) -> str:
    """ClickHouse's stand-in for increase()."""
    return (
        f"SELECT {keys}, deltaSumTimestamp(value, toUnixTimestamp(time)) AS v FROM {table} WHERE {where} GROUP BY ALL"
    )


def _owners(where: str) -> str:
    return f"SELECT DISTINCT namespace, pod, owner_name FROM kube_pod_owner WHERE {where}"


def _rightsizing(requested_during: str) -> str:
    used = f"SELECT {CONTAINER}, QUANTILE(0.95, value) AS used FROM {MEMORY} WHERE {WEEK} GROUP BY {CONTAINER}"
    requested = (
        f"SELECT {CONTAINER}, LAST(value, time) AS requested FROM kube_pod_container_resource_requests "
        f"WHERE resource = 'memory' AND {requested_during} GROUP BY {CONTAINER}"
    )
    return f"SELECT {CONTAINER}, used / requested FROM ({used}) AS u JOIN ({requested}) AS r USING ({CONTAINER})"


def _cost_by_lag(where: str) -> str:
    return (
        f"WITH steps AS (SELECT namespace, time, value, PREVIOUS(value) OVER series AS previous FROM {CPU} "
        f"WHERE {where} WINDOW series AS (PARTITION BY SERIES({CONTAINER}) ORDER BY time)) "
        "SELECT DAY() AS day, namespace, sum(CASE WHEN value < previous THEN value ELSE value - previous END) "
        "FROM steps GROUP BY 1, 2"
    )


def _promql_reports() -> list[Statement]:
    """The manual's reports by day or month, against the same report in ClickHouse's SQL."""
    cpu_per_day = _increase(CPU, f"DAY() AS day, {CONTAINER}", WEEK)
    requests = _increase("http_requests_total", "job, pod, code", WEEK)
    return [
        Statement(
            "promql/cost-per-day",
            "SELECT time - INTERVAL 1 DAY, labels['namespace'], value / 3600 "
            f"""FROM promql('sum by (namespace) (increase({CPU}{{container!=""}}[step()]))', """
            f"{at(24)}, {END}, INTERVAL 1 DAY)",
            clickhouse=f"SELECT day, namespace, sum(v) / 3600 FROM ({cpu_per_day}) GROUP BY 1, 2",
            tolerance=0.01,
        ),
        Statement(
            "promql/gib-hours",
            "SELECT labels['namespace'], value / 2^30 "
            f"""FROM promql('sum_over_time(sum by (namespace) ({MEMORY}{{container!=""}})[step():1h])', """
            f"{END}, {END}, INTERVAL 7 DAY)",
            clickhouse=f"SELECT namespace, sum(value) / exp2(30) FROM {MEMORY} WHERE {_on_steps(60, 1)} GROUP BY 1",
        ),
        Statement(
            "promql/slo",
            "SELECT labels['job'], sum(CASE WHEN labels['code'] LIKE '5%' THEN value ELSE 0 END) / sum(value) "
            "FROM promql('sum by (job, code) (increase(http_requests_total[step()]))', "
            f"{END}, {END}, INTERVAL 7 DAY) GROUP BY 1",
            clickhouse=f"SELECT job, sumIf(v, code LIKE '5%') / sum(v) FROM ({requests}) GROUP BY 1",
            tolerance=0.01,
        ),
        Statement(
            "promql/availability",
            "SELECT labels['job'], value "
            "FROM promql('sum by (job) (sum_over_time(up[step()])) / sum by (job) (count_over_time(up[step()]))', "
            f"{END}, {END}, INTERVAL 7 DAY)",
            clickhouse=f"SELECT job, avg(value) FROM up WHERE {WEEK} GROUP BY 1",
        ),
    ]


def _promql_analyses() -> list[Statement]:
    """The manual's rates, sums and percentiles, against the same report in ClickHouse's SQL."""
    step = "toStartOfMinute(time) + 60"
    requests = _increase("http_requests_total", "toStartOfFiveMinutes(time) + 300 AS t, pod, code", LAST_HOUR)
    buckets = _increase("http_request_duration_seconds_bucket", "job, pod, le", during(162, 168))
    return [
        Statement(
            "promql/rate",
            "SELECT time, labels['code'], value "
            f"FROM promql('sum by (code) (rate(http_requests_total[5m]))', {at(167 + 1 / 12)}, {END}, '5m')",
            clickhouse=f"SELECT t, code, sum(v) / 240 FROM ({requests}) GROUP BY 1, 2",
            tolerance=0.03,
        ),
        Statement(
            "promql/peak-of-sum",
            "SELECT labels['namespace'], max(value) "
            f"""FROM promql('sum by (namespace) ({MEMORY}{{container!=""}})', {at(0)}, {END}, '1m') GROUP BY 1""",
            clickhouse="SELECT namespace, max(v) FROM ("
            f"SELECT namespace, MINUTE(), sum(value) AS v FROM {MEMORY} WHERE {WEEK} GROUP BY 1, 2) GROUP BY 1",
        ),
        Statement(
            "promql/memory-per-workload",
            "SELECT labels['namespace'], labels['owner_name'], avg(value) "
            f"""FROM promql('sum by (namespace, owner_name) ({MEMORY}{{container!=""}} """
            "* on (namespace, pod) group_left (owner_name) max by (namespace, pod, owner_name) (kube_pod_owner))', "
            f"{at(144)}, {END}, '5m') GROUP BY 1, 2",
            clickhouse=f"SELECT namespace, owner_name, sum(value) / uniqExact({step}) FROM {MEMORY} AS m "
            f"JOIN ({_owners(during(143, 168))}) AS o USING (namespace, pod) WHERE {_on_steps(5, 144)} GROUP BY 1, 2",
        ),
        Statement(
            "promql/rightsizing",
            "SELECT labels['namespace'], labels['pod'], labels['container'], used.value / requested.value "
            f"FROM promql('max by ({CONTAINER}) (quantile_over_time(0.95, {MEMORY}[7d]))', {END}, {END}, '1m') AS used "
            f"""JOIN promql('max by ({CONTAINER}) (kube_pod_container_resource_requests{{resource="memory"}})', """
            f"{END}, {END}, '1m') AS requested USING (labels)",
            clickhouse=_rightsizing(during(168 - 1 / 60, 168)),
        ),
        Statement(
            "promql/fastest-growing",
            "SELECT labels['namespace'], labels['pod'], regr_slope(value, epoch(time)) AS slope "
            f"""FROM promql('sum by (namespace, pod) ({MEMORY}{{container!=""}})', {at(144)}, {END}, '5m') """
            "GROUP BY 1, 2 HAVING count(*) > 12 ORDER BY slope DESC LIMIT 10",
            clickhouse="SELECT namespace, pod, covarPopStable(t, v) / varPopStable(t) AS slope FROM ("
            f"SELECT namespace, pod, toFloat64({step}) AS t, sum(value) AS v FROM {MEMORY} "
            f"WHERE {_on_steps(5, 144)} GROUP BY ALL) GROUP BY 1, 2 HAVING count() > 12 ORDER BY slope DESC LIMIT 10",
            tolerance=1e-6,
        ),
        Statement(
            "promql/histogram-p99",
            "SELECT labels['job'], value FROM promql('histogram_quantile(0.99, "
            f"sum by (job, le) (rate(http_request_duration_seconds_bucket[step()])))', {END}, {END}, '6h')",
            clickhouse="SELECT job, quantilePrometheusHistogram(0.99)(toFloat64(le), n) "
            f"FROM (SELECT job, le, sum(v) AS n FROM ({buckets}) GROUP BY 1, 2) GROUP BY 1",
            tolerance=0.01,
        ),
    ]


def _raw_sample_recipes() -> list[Statement]:
    """The manual's recipes for raw samples, which are the same in all engines."""
    return [
        Statement(
            "latest-5m",
            "SELECT job, instance, LAST(value, time), max(time) FROM up "
            f"WHERE time > {at(168 - 1 / 12)} GROUP BY job, instance",
        ),
        Statement(
            "gauge-average-1h",
            "SELECT FIVE_MINUTES() AS t, instance, avg(value) FROM process_open_fds "
            f"WHERE {LAST_HOUR} GROUP BY t, instance ORDER BY t",
        ),
        Statement(
            "scrape-gaps-1d",
            "WITH scrapes AS (SELECT job, instance, SECONDS(time) - PREVIOUS(SECONDS(time)) OVER series AS seconds "
            f"FROM up WHERE {LAST_DAY} WINDOW series AS (PARTITION BY SERIES(namespace, pod) ORDER BY time)) "
            "SELECT job, instance, max(seconds) FROM scrapes GROUP BY job, instance",
            tolerance=1e-6,
        ),
        Statement("cost-by-lag-1d", _cost_by_lag(LAST_DAY)),
        Statement("cost-by-lag-7d", _cost_by_lag(WEEK)),
        Statement(
            "join-on-time-1h",
            "SELECT time, instance, used.value / allowed.value FROM process_open_fds AS used "
            "JOIN process_max_fds AS allowed USING (time, job, instance) "
            f"WHERE {LAST_HOUR} ORDER BY time DESC LIMIT 10",
        ),
        Statement(
            "asof-join-1h",
            "SELECT g.time, g.instance, m.value / g.value FROM process_open_fds AS g ASOF JOIN ("
            f"SELECT * FROM process_max_fds WHERE time > {at(166)} AND job IS NOT NULL AND instance IS NOT NULL"
            ") AS m ON g.job = m.job AND g.instance = m.instance AND g.time >= m.time "
            f"WHERE g.time > {at(167)} ORDER BY g.time DESC LIMIT 10",
        ),
    ]


def _aggregates() -> list[Statement]:
    """Further plain SQL, which is the same in all engines."""
    return [
        Statement("rightsizing-7d", _rightsizing(WEEK)),
        Statement(
            "join-info-7d",
            f"SELECT owner_name, avg(value) FROM {MEMORY} AS m "
            f"JOIN ({_owners(WEEK)}) AS o USING (namespace, pod) WHERE {WEEK} GROUP BY 1",
        ),
        Statement(
            "top-10-pods-7d",
            f"SELECT namespace, pod, max(value) AS peak FROM {MEMORY} "
            f"WHERE {WEEK} GROUP BY 1, 2 ORDER BY peak DESC, pod LIMIT 10",
        ),
        Statement(
            "daily-average-7d", f"SELECT DAY() AS day, namespace, avg(value) FROM {MEMORY} WHERE {WEEK} GROUP BY 1, 2"
        ),
        Statement(
            "one-namespace-7d",
            f"SELECT HOUR() AS t, pod, max(value) FROM {MEMORY} WHERE namespace = 'team-3' AND {WEEK} GROUP BY 1, 2",
        ),
        Statement("availability-7d", f"SELECT job, avg(value) FROM up WHERE {WEEK} GROUP BY 1"),
        Statement("latest-of-each-series", f"SELECT {CONTAINER}, LAST(value, time) FROM {MEMORY} GROUP BY {CONTAINER}"),
        Statement("distinct-label", f"SELECT DISTINCT namespace FROM {MEMORY}"),
        Statement("distinct-label-of-all", "SELECT DISTINCT namespace FROM samples"),
        Statement("samples-per-metric", "SELECT __name__, count(*) FROM samples GROUP BY 1"),
        Statement(
            "series-per-metric-1d",
            "SELECT __name__, count(*) "
            f"FROM (SELECT DISTINCT * EXCLUDE (time, value) FROM samples WHERE {LAST_DAY}) GROUP BY 1",
        ),
    ]
