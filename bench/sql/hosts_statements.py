"""The statements of the hosts workload, which follow the DevOps query types of TSBS."""

from statement import Statement, at, during

FIELDS = [
    "usage_" + mode
    for mode in ("user", "system", "idle", "nice", "iowait", "irq", "softirq", "steal", "guest", "guest_nice")
]


def statements(hosts: int) -> list[Statement]:
    def some_hosts(count: int) -> str:
        names = ", ".join(f"'host-{(3 + i * 37) % hosts}'" for i in range(count))
        return f"host IN ({names})"

    half_day = during(9.5, 21.5)
    rows = [Statement("select-1", "SELECT 1", wide="SELECT 1")]
    for fields, count, hours in (1, 1, 1), (1, 1, 12), (1, 8, 1), (5, 1, 1), (5, 1, 12), (5, 8, 1):
        where = f"{some_hosts(count)} AND {during(9.5, 9.5 + hours)}"
        rows.append(_rollup(f"single-groupby-{fields}-{count}-{hours}", "max", fields, "MINUTE() AS t", where))
    for count in 1, 8:
        where = f"{some_hosts(count)} AND {during(9.5, 17.5)}"
        rows.append(_rollup(f"cpu-max-all-{count}", "max", 10, "HOUR() AS t", where))
    for name, fields in ("1", 1), ("5", 5), ("all", 10):
        rows.append(_rollup(f"double-groupby-{name}", "avg", fields, "HOUR() AS t, host", half_day))
    rows += _high_cpu("high-cpu-1", f"{some_hosts(1)} AND {half_day}")
    rows += _high_cpu("high-cpu-all", half_day)
    return [*rows, _last_point(), _newest_minutes()]


def _pivot(aggregate: str, fields: int) -> str:
    return ", ".join(f"{aggregate}(value) FILTER (WHERE __name__ = 'cpu_{f}') AS {f}" for f in FIELDS[:fields])


def _metrics(fields: int) -> str:
    names = ", ".join(f"'cpu_{field}'" for field in FIELDS[:fields])
    return f"__name__ IN ({names})"


def _rollup(name: str, aggregate: str, fields: int, keys: str, where: str) -> Statement:
    if fields == 1:
        narrow = f"{aggregate}(value) FROM cpu_usage_user WHERE"
    else:
        narrow = f"{_pivot(aggregate, fields)} FROM samples WHERE {_metrics(fields)} AND"
    wide = ", ".join(f"{aggregate}({field})" for field in FIELDS[:fields])
    tail = f"{where} GROUP BY ALL ORDER BY t"
    return Statement(name, f"SELECT {keys}, {narrow} {tail}", wide=f"SELECT {keys}, {wide} FROM cpu WHERE {tail}")


def _high_cpu(name: str, where: str) -> list[Statement]:
    """All fields of the points at which one field is high, once as a join and once as a pivot."""
    wide = f"SELECT time, host, {', '.join(FIELDS)} FROM cpu WHERE usage_user > 90 AND {where}"
    values = ", ".join(f"f{i}.value AS {field}" for i, field in enumerate(FIELDS))
    joins = " ".join(f"JOIN cpu_{field} AS f{i} USING (time, host)" for i, field in enumerate(FIELDS) if i)
    is_high = f"(time, host) IN (SELECT time, host FROM cpu_usage_user WHERE value > 90 AND {where})"
    return [
        Statement(
            f"{name}-join",
            f"SELECT time, host, {values} FROM cpu_usage_user AS f0 {joins} WHERE f0.value > 90 AND {where}",
            wide=wide,
        ),
        Statement(
            f"{name}-pivot",
            f"SELECT time, host, {_pivot('max', 10)} FROM samples "
            f"WHERE {_metrics(10)} AND {where} AND {is_high} GROUP BY time, host",
            wide=wide,
        ),
    ]


def _last_point() -> Statement:
    newest = (
        f"SELECT host, __name__, LAST(value, time) AS value FROM samples WHERE {_metrics(10)} GROUP BY host, __name__"
    )
    newest_wide = ", ".join(f"argMax({field}, time)" for field in FIELDS)
    return Statement(
        "lastpoint",
        f"SELECT host, {_pivot('max', 10)} FROM ({newest}) GROUP BY host",
        wide=f"SELECT host, {newest_wide} FROM cpu GROUP BY host",
    )


def _newest_minutes() -> Statement:
    tail = f"WHERE time < {at(21.5)} GROUP BY t ORDER BY t DESC LIMIT 5"
    return Statement(
        "groupby-orderby-limit",
        f"SELECT MINUTE() AS t, max(value) FROM cpu_usage_user {tail}",
        wide=f"SELECT MINUTE() AS t, max(usage_user) FROM cpu {tail}",
    )
