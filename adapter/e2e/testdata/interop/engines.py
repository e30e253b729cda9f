"""Runs Spark, DuckDB, ClickHouse and PyIceberg for the Go tests, so that the JVM starts only once.

Usage: engines.py DIRECTORY SPARK_MASTER

Each line of the standard input is a JSON list: the name of a method of Engines, and its arguments. Each line of the
standard output is a JSON object with the resulting "rows" or an "error".
"""

import datetime
import json
import os
import sys
import traceback


class Engines:
    def __init__(self, directory, master):
        self.directory, self.master = directory, master
        self.root = self.session = self.duck = self.catalog = self.chdb = None

    def spark_connect(self, conf):
        from pyspark.sql import SparkSession

        settings = dict(line.split("=", 1) for line in conf.splitlines() if line)
        packages = settings.pop("spark.jars.packages")
        if self.root is None:
            self.root = (
                SparkSession.builder.master(self.master)
                .config("spark.jars.packages", packages)
                .config("spark.ui.enabled", "false")
                .config("spark.ui.showConsoleProgress", "false")
                .config("spark.sql.shuffle.partitions", "2")
                .config("spark.sql.warehouse.dir", self.directory)
                .getOrCreate()
            )
        self.session = self.root.newSession()  # It has its own catalogs.
        for key, value in settings.items():
            self.session.conf.set(key, value)

    def spark(self, statement):
        return [list(row) for row in self.session.sql(statement).collect()]

    def spark_executors(self):
        return [[self.root.sparkContext._jsc.sc().getExecutorMemoryStatus().size() - 1]]  # Without the driver.

    def duckdb_connect(self, statements):
        import duckdb
        import duckdb_extensions

        self.duck = duckdb.connect(config={"extension_directory": self.directory, "autoinstall_known_extensions": False})
        for name in ["httpfs", "avro", "iceberg"]:
            duckdb_extensions.import_extension(name, con=self.duck)
            self.duck.load_extension(name)
        self.duck.execute("SET TimeZone = 'UTC'")
        return self.duckdb(statements)

    def duckdb(self, statement):
        return self.duck.execute(statement).fetchall()

    def clickhouse(self, statements):
        from chdb.session import Session

        self.chdb = self.chdb or Session(os.path.join(self.directory, "clickhouse"))
        return [json.loads(line) for line in self.chdb.query(statements, "JSONCompactEachRow").bytes().splitlines()]

    def pyiceberg_connect(self, program):
        names = {}
        exec(program, names)
        self.catalog = names["catalog"]
        return [[names["up"].num_rows]]

    def pyiceberg(self, namespace, table, row_filter, *columns):
        """Returns the number of rows, and the sums of the given columns and of the milliseconds of the day."""
        rows = self.catalog.load_table((namespace, table)).scan(row_filter=row_filter, selected_fields=("time", *columns)).to_arrow()
        sums = [sum(v for v in rows[c].to_pylist() if v is not None) for c in columns]
        return [[rows.num_rows, *sums, sum(t // 1000 % 86_400_000 for t in rows["time"].cast("int64").to_pylist())]]

    def pyiceberg_mapped(self, namespace, table):
        """Reads all columns, and returns the number of labels in the map."""
        return [[sum(len(labels) for labels in self.catalog.load_table((namespace, table)).scan().to_arrow()["__labels__"].to_pylist())]]


def encode(value):
    return int(value.timestamp() * 1000) if isinstance(value, datetime.datetime) else float(value)


def main():
    results = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # Keep the JVM's output out of the results.
    engines = Engines(*sys.argv[1:])
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        try:
            result = json.dumps({"rows": getattr(engines, method)(*arguments)}, default=encode, allow_nan=False)
        except Exception:
            result = json.dumps({"error": traceback.format_exc()[:6000]})
        print(result, file=results, flush=True)
    if engines.root is not None:
        engines.root.stop()


main()
