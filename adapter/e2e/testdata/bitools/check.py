"""Check that real Apache Superset and dbt read a PromQL view, and get the right monthly totals. TestBITools runs it.

It imports counters into an empty node, and defines the view cpu_cost of docs/querying/views.md.
"""

import argparse
import contextlib
import http.cookiejar
import json
import os
import random
import secrets
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

VIEW = {
    "expr": """0.04 / 3600 * sum by (namespace) (increase(container_cpu_usage_seconds_total{container!=""}[step()]))
      * on (namespace) group_right () (
        group by (namespace, label_team) (last_over_time(kube_namespace_labels[step()]))
        / on (namespace) group_left count by (namespace) (
          group by (namespace, label_team) (last_over_time(kube_namespace_labels[step()])))
        or on (namespace) group by (namespace) (last_over_time(container_cpu_usage_seconds_total[step()])))""",
    "step": "1h",
    "labels": ["namespace", "label_team"],
    "since": "2026-01-01",
}
TEAMS = {"shop": "sales", "cart": "sales", "db": "platform", "orphan": None}
TOLERANCE = 0.002
ENV = dict(os.environ, DO_NOT_TRACK="1", DBT_SEND_ANONYMOUS_USAGE_STATS="false", SCARF_ANALYTICS="false")


def run(*args, **options):
    r = subprocess.run(
        args, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=1200, **{"env": ENV, **options}
    )
    if r.returncode:
        sys.exit(f"FAIL {' '.join(map(str, args))}\n{r.stdout[-3000:]}{r.stderr[-3000:]}")
    return r.stdout


class Client:
    def __init__(self, base):
        self.base, self.headers = base, {"Content-Type": "application/json"}
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        )

    def ask(self, path, body=None, method=None):
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        try:
            with self.opener.open(
                urllib.request.Request(self.base + path, data, self.headers, method=method), timeout=300
            ) as a:
                return json.loads(a.read() or "null")
        except urllib.error.HTTPError as e:
            raise RuntimeError(f"{path}: {e.code} {e.read().decode()[:1000]}") from None


def generate(node):
    """Import counters with resets, and return the true cost by (month, team).

    The hour before 1 April is 40 times as busy, so that a row in the wrong month exceeds the tolerance.
    """
    rnd, truth, lines = random.Random(158), defaultdict(float), []
    start, busy, end = (int(datetime(2026, *d, tzinfo=UTC).timestamp()) for d in ((2, 20), (3, 31, 23), (4, 10)))
    for namespace, team in TEAMS.items():
        for pod in "ab":
            total, phase, times, values = 0.0, rnd.randrange(1, 240), [], []
            for hour in range(start, end, 3600):
                cores = rnd.uniform(0.5, 2) * (40 if hour == busy else 1)
                truth[datetime.fromtimestamp(hour, UTC).strftime("%Y-%m"), team] += 0.04 * cores
                for t in range(hour, hour + 3600, 240):
                    if rnd.random() < 0.001 and hour != busy:  # A reset loses up to one interval.
                        total = 0.0
                    times.append((t + phase) * 1000)
                    values.append(round(total + cores * phase, 3))
                    total += cores * 240
            metric = {
                "__name__": "container_cpu_usage_seconds_total",
                "namespace": namespace,
                "pod": pod,
                "container": "app",
            }
            lines.append({"metric": metric, "timestamps": times, "values": values})
        if team:
            metric = {"__name__": "kube_namespace_labels", "namespace": namespace, "label_team": team}
            lines.append({"metric": metric, "timestamps": times, "values": [1] * len(times)})
    node.ask("/api/v1/import", "\n".join(map(json.dumps, lines)).encode())
    return truth


def compare(what, rows, truth):
    got = {(month, team): total for month, team, total in rows}
    if len(rows) != len(truth) or got.keys() != truth.keys():
        sys.exit(f"FAIL {what}: got {rows}, want {dict(truth)}")
    worst = max(abs(got[key] / want - 1) for key, want in truth.items())
    if not worst <= TOLERANCE:
        sys.exit(f"FAIL {what}: off by {worst:.3%}: got {got}, want {dict(truth)}")
    print(f"ok   {what}: {len(rows)} totals, off by at most {worst:.4%}", flush=True)


def check_dbt(programs, work, postgres, truth):
    host, port = postgres.rsplit(":", 1)
    files = {  # JSON is YAML.
        "dbt_project.yml": {"name": "costs", "profile": "costs", "flags": {"send_anonymous_usage_stats": False}},
        "profiles.yml": {
            "costs": {
                "target": "node",
                "outputs": {
                    "node": {
                        "type": "postgres",
                        "host": host,
                        "port": int(port),
                        "user": "dbt",
                        "password": "",
                        "dbname": "default",
                        "schema": "public",
                    }
                },
            }
        },
        "models/sources.yml": {
            "version": 2,
            "sources": [
                {
                    "name": "metrics",
                    "schema": "public",
                    "tables": [{"name": "cpu_cost", "columns": [{"name": "namespace", "data_tests": ["not_null"]}]}],
                }
            ],
        },
        "models/monthly.sql": "select date_trunc('month', time)::date as month, label_team, sum(value) as total\n"
        "from {{ source('metrics', 'cpu_cost') }} group by 1, 2",
    }
    (work / "models").mkdir(parents=True)
    for name, content in files.items():
        (work / name).write_text(content if isinstance(content, str) else json.dumps(content))
    shown = run(
        programs / "dbt", "show", "--quiet", "--select", "monthly", "--limit", "100", "--output", "json", cwd=work
    )
    compare("dbt show", [(r["month"][:7], r["label_team"], r["total"]) for r in json.loads(shown)["show"]], truth)
    run(programs / "dbt", "test", cwd=work)
    results = json.loads((work / "target/run_results.json").read_text())["results"]
    assert [r["status"] for r in results] == ["pass"], results
    print("ok   dbt test", flush=True)


@contextlib.contextmanager
def superset(programs, work):
    """Start Superset, and yield a client that is logged in."""
    work.mkdir()
    password = secrets.token_hex(16)
    (work / "config.py").write_text(
        f"SECRET_KEY = {secrets.token_hex(32)!r}\nWTF_CSRF_ENABLED = TALISMAN_ENABLED = RATELIMIT_ENABLED = False\n"
        "SQLLAB_TIMEOUT = 300\n"
        "SQLALCHEMY_ENGINE_OPTIONS = {'isolation_level': 'AUTOCOMMIT'}  # Or SQL Lab locks itself out of SQLite.\n"
    )
    env = dict(ENV, SUPERSET_HOME=str(work), SUPERSET_CONFIG_PATH=str(work / "config.py"))
    run(programs / "superset", "db", "upgrade", env=env)
    run(
        programs / "superset",
        "fab",
        "create-admin",
        "--username=admin",
        "--firstname=a",
        "--lastname=a",
        "--email=admin@example.org",
        f"--password={password}",
        env=env,
    )
    run(programs / "superset", "init", env=env)
    with socket.create_server(("127.0.0.1", 0)) as listener, open(work / "log", "w") as log:
        client = Client(f"http://127.0.0.1:{listener.getsockname()[1]}")
        server = subprocess.Popen(
            [
                programs / "gunicorn",
                f"--bind=fd://{listener.fileno()}",
                "--threads=4",
                "--timeout=300",
                "--graceful-timeout=1",
                "--no-control-socket",
                "superset.app:create_app()",
            ],
            env=env,
            pass_fds=[listener.fileno()],
            stdout=log,
            stderr=log,
        )
    try:
        login = client.ask("/api/v1/security/login", {"username": "admin", "password": password, "provider": "db"})
        client.headers["Authorization"] = "Bearer " + login["access_token"]
        yield client
    except BaseException:
        print((work / "log").read_text()[-3000:], file=sys.stderr)
        raise
    finally:
        server.terminate()
        server.wait()


def check_superset(app, node, postgres, truth):
    database = app.ask(
        "/api/v1/database/",
        {"database_name": "herringbone", "sqlalchemy_uri": f"postgresql://superset@{postgres}/default"},
    )["id"]
    tables = app.ask(f"/api/v1/database/{database}/tables/?q=(schema_name:public)")["result"]
    assert "cpu_cost" in [t["value"] for t in tables], tables
    dataset = app.ask("/api/v1/dataset/", {"database": database, "schema": "public", "table_name": "cpu_cost"})["id"]
    month = {
        "columnType": "BASE_AXIS",
        "expressionType": "SQL",
        "sqlExpression": "time",
        "label": "time",
        "timeGrain": "P1M",
    }
    total = {"expressionType": "SIMPLE", "aggregate": "SUM", "column": {"column_name": "value"}, "label": "total"}
    for picked, want in (
        ("No filter", truth),
        ("2026-03-01 : 2026-04-01", {k: v for k, v in truth.items() if k[0] == "2026-03"}),
    ):
        query = {
            "columns": [month, "label_team"],
            "metrics": [total],
            "filters": [{"col": "time", "op": "TEMPORAL_RANGE", "val": picked}],
        }
        chart = app.ask("/api/v1/chart/data", {"datasource": {"id": dataset, "type": "table"}, "queries": [query]})[
            "result"
        ][0]
        rows = [
            (datetime.fromtimestamp(r["time"] / 1000, UTC).strftime("%Y-%m"), r["label_team"], r["total"])
            for r in chart["data"]
        ]
        compare(f"Superset chart, time range {picked!r}", rows, want)
    teams = app.ask(f"/api/v1/datasource/table/{dataset}/column/label_team/values/")["result"]
    assert set(teams) == set(TEAMS.values()), teams
    print("ok   Superset filter values", flush=True)
    check_stop(app, node, database)


def check_stop(app, node, database):
    """Press SQL Lab's Stop button, and check that the node ends the statement."""

    def wait_until(running):
        for _ in range(60):
            query = "SELECT id FROM system.queries WHERE state = 'running' AND sql LIKE '%end' || 'less%'"
            if bool(node.ask("/api/v1/sql", {"query": query, "format": "json"})["rows"]) == running:
                return
            if running and statement.done():
                sys.exit(f"FAIL SQL Lab: {statement.exception() or statement.result()}")
            time.sleep(0.5)
        sys.exit(f"FAIL Superset's Stop button: the statement did not {'start' if running else 'end'}")

    sql = "SELECT sum(a.value * b.value + c.value) AS endless FROM cpu_cost a, cpu_cost b, cpu_cost c"
    with ThreadPoolExecutor() as pool:
        statement = pool.submit(
            app.ask,
            "/api/v1/sqllab/execute/",
            {"database_id": database, "schema": "public", "client_id": "stop", "sql": sql},
        )
        wait_until(running=True)
        app.ask("/api/v1/query/stop", {"client_id": "stop"})
        wait_until(running=False)
    print("ok   Superset's Stop button", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("http", help="the node's URL")
    parser.add_argument("postgres", help="host:port of its PostgreSQL listener")
    parser.add_argument("venvs", type=Path, help="the directory with the virtual environments dbt and superset")
    args = parser.parse_args()
    programs = {tool: args.venvs / tool / "bin" for tool in ("dbt", "superset")}
    node = Client(args.http)
    truth = generate(node)
    node.ask("/api/v1/admin/tenants/default", {"settings": {"views": {"cpu_cost": VIEW}}}, "PATCH")
    with tempfile.TemporaryDirectory() as work:
        check_dbt(programs["dbt"], Path(work, "dbt"), args.postgres, truth)
        with superset(programs["superset"], Path(work, "superset")) as app:
            check_superset(app, node, args.postgres, truth)


if __name__ == "__main__":
    main()
