"""Reads native histograms with DuckDB and Spark, and prints what TestInteropHistograms checks.

Usage: histograms.py DIRECTORY
"""

import itertools
import os
import pathlib
import sys

import duckdb
from pyspark.sql import Row, SparkSession


def counts(deltas: list[int] | None, floats: list[float] | None) -> list[float]:
    return list(floats or itertools.accumulate(deltas or []))


def non_empty_buckets(h: Row) -> list[float]:
    """Returns the counts in the order of their bounds."""
    negative, positive = counts(h.negative_deltas, h.negative_counts), counts(h.positive_deltas, h.positive_counts)
    return [c for c in [*reversed(negative), h.zero_count_int or h.zero_count_float, *positive] if c]


def main() -> None:
    os.chdir(sys.argv[1])
    print("DuckDB:", duckdb.connect().execute(pathlib.Path("check.sql").read_text()).fetchall()[0][0], flush=True)

    spark = (
        SparkSession.builder.master("local[1]")
        .config("spark.ui.enabled", "false")
        .config("spark.ui.showConsoleProgress", "false")
        .config("spark.sql.shuffle.partitions", "1")
        .getOrCreate()
    )
    example = {"spark": spark}
    exec(pathlib.Path("example.py").read_text(), example)
    want: dict[str, list[float]] = {}
    for row in spark.read.parquet("want.parquet").orderBy("lower", "upper").collect():
        want.setdefault(row.job, []).append(row["count"])
    got = example["histograms"].select("job", "h").collect()
    differ = sum(non_empty_buckets(row.h) != want.get(row.job, []) for row in got)
    print(f"Spark: {len(got)} histograms, {differ} differ", flush=True)

    rows = spark.read.parquet("buckets.parquet").where("labels['job'] = 'counter'").collect()
    last = max(row.time for row in rows)
    print("Spark: the last hour is", sorted((r.lower, r.upper, round(r["count"])) for r in rows if r.time == last), flush=True)
    spark.stop()


main()
