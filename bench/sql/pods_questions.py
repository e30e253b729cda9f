"""Questions about the pods, as someone would ask them who knows the tables and SQL, but not Herringbone's manual.

All engines get the same text. Do not rewrite a statement to suit an engine: its wording is what is measured.
"""

from pods_statements import CPU, MEMORY
from statement import Statement, at, during

REQUESTS = "kube_pod_container_resource_requests"

QUESTIONS = {
    # Which targets are down or up right now?
    "status-now": """
        SELECT job, pod, value FROM (
            SELECT job, pod, value, row_number() OVER (PARTITION BY job, pod ORDER BY time DESC) AS n
            FROM up WHERE time > (SELECT max(time) FROM up) - INTERVAL 10 MINUTE
        ) AS latest WHERE n = 1""",
    # How much memory did the pods of one deployment use yesterday?
    "memory-of-a-deployment": f"""
        SELECT date_trunc('hour', time) AS hour, container, avg(value) FROM {MEMORY}
        WHERE pod IN (SELECT pod FROM kube_pod_owner WHERE owner_name = 'app-1') AND {during(144, 168)}
        GROUP BY 1, 2 ORDER BY 1, 2""",
    # Which namespaces use more memory today than yesterday?
    "today-against-yesterday": f"""
        WITH daily AS (
            SELECT namespace, CAST(time AS DATE) AS day, avg(value) AS bytes FROM {MEMORY} GROUP BY 1, 2
        )
        SELECT today.namespace, today.bytes / yesterday.bytes
        FROM daily AS today JOIN daily AS yesterday ON today.namespace = yesterday.namespace
        WHERE today.day = DATE '2026-03-07' AND yesterday.day = DATE '2026-03-06'""",
    # Which containers came close to their memory request on the last day?
    "near-the-request": f"""
        SELECT m.namespace, m.pod, m.container, max(m.value / r.value) AS share
        FROM {MEMORY} AS m JOIN {REQUESTS} AS r
            ON m.namespace = r.namespace AND m.pod = r.pod AND m.container = r.container AND m.time = r.time
        WHERE r.resource = 'memory' AND m.time >= {at(144)}
        GROUP BY 1, 2, 3 HAVING max(m.value / r.value) > 0.2""",
    # Which containers restarted this week, and when last?
    "restarts": f"""
        SELECT namespace, pod, container, count(*), max(time) FROM (
            SELECT namespace, pod, container, time, value,
                PREVIOUS(value) OVER (PARTITION BY namespace, pod, container ORDER BY time) AS previous
            FROM {CPU}
        ) AS steps WHERE value < previous GROUP BY 1, 2, 3""",
    # Which pods appeared on the last day?
    "new-pods": f"""
        SELECT namespace, pod, min(time) AS first_seen FROM kube_pod_owner
        GROUP BY namespace, pod HAVING min(time) >= {at(144)} ORDER BY first_seen""",
    # What share of each service's requests failed in the last six hours?
    "error-share": f"""
        WITH served AS (
            SELECT service, pod, code, max(value) - min(value) AS requests FROM http_requests_total
            WHERE time BETWEEN {at(162)} AND {at(168)} GROUP BY service, pod, code
        )
        SELECT service, sum(CASE WHEN code LIKE '5%' THEN requests ELSE 0 END) / sum(requests) AS failed
        FROM served GROUP BY service ORDER BY failed DESC""",
    # How many files did a process have open when its scrape failed?
    "open-files-when-down": f"""
        SELECT u.time, u.pod, f.value FROM up AS u
        LEFT JOIN process_open_fds AS f ON f.pod = u.pod AND f.time = u.time
        WHERE u.value = 0 AND {during(120, 168, "u.time")} ORDER BY u.time""",
    # Which three pods of each node used the most memory on the last day?
    "top-3-per-node": f"""
        SELECT node, pod, bytes FROM (
            SELECT node, pod, avg(value) AS bytes, rank() OVER (PARTITION BY node ORDER BY avg(value) DESC) AS place
            FROM {MEMORY} WHERE container = 'app' AND date_trunc('day', time) = {at(144)} GROUP BY node, pod
        ) AS ranked WHERE place <= 3""",
    # Which pods had no failed scrape all week?
    "never-down": """
        SELECT DISTINCT namespace, pod FROM kube_pod_owner
        WHERE pod NOT IN (SELECT pod FROM up WHERE value = 0)""",
}


def statements() -> list[Statement]:
    return [Statement("question/" + name, " ".join(sql.split())) for name, sql in QUESTIONS.items()]
