"""Tests of what the benchmark concludes from its measurements. make bench-sql runs them first."""

import math
import os
import unittest

import pyarrow as pa

import engine_clickhouse
import engine_duckdb
import engine_herringbone
import pods_statements
import targets
from agreement import difference
from figures import BASELINE, CLICKHOUSE, HERRINGBONE, Measurement, Row
from harness.server import RequestError
from harness.usage import ProcessTree
from measure import Contender, measure
from statement import Statement

OLD = Statement("old", "SELECT 1")
NEW = OLD.new_form("feature", "SELECT 2")
OTHER = Statement("other", "SELECT 3")


class AgreementTest(unittest.TestCase):
    def test_order_names_and_rounding_do_not_count(self) -> None:
        ours = pa.table({"pod": ["a", "b", "c"], "value": [1.0, 2.0, math.nan]})
        theirs = pa.table({"x": pa.array(["c", "b", "a"]).dictionary_encode(), "y": [math.nan, 2.0 + 1e-12, 1.0]})
        self.assertIsNone(difference(ours, theirs, 1e-9))

    def test_differences_are_found(self) -> None:
        ours = pa.table({"pod": ["a", "b"], "value": [1.0, 2.0]})
        cases = {
            "value": {"pod": ["a", "b"], "value": [1.0, 2.1]},
            "null": {"pod": ["a", "b"], "value": [1.0, None]},
            "label": {"pod": ["a", "c"], "value": [1.0, 2.0]},
            "swapped values": {"pod": ["a", "b"], "value": [2.0, 1.0]},
            "missing row": {"pod": ["a"], "value": [1.0]},
            "missing column": {"pod": ["a", "b"]},
            "no result": {},
        }
        for name, columns in cases.items():
            with self.subTest(name):
                self.assertIsNotNone(difference(ours, pa.table(columns), 0.01))

    def test_tolerance_does_not_apply_to_times(self) -> None:
        ours = pa.table({"time": pa.array([1_772_323_200_000], pa.timestamp("ms", "UTC"))})
        self.assertIsNone(difference(ours, pa.table({"time": pa.array([1_772_323_200], pa.uint32())}), 0.01))
        self.assertIsNotNone(difference(ours, pa.table({"time": pa.array([1_772_323_260], pa.uint32())}), 0.01))


class ScriptedEngine:
    """Returns one value, or raises one error, per run."""

    def __init__(self, *script: int | RequestError) -> None:
        self.processes = ProcessTree(os.getpid())
        self.processes.settle = lambda: None  # type: ignore[method-assign]  # This process is never idle.
        self._script = iter(script)
        self._value = 0

    def text(self, statement: Statement) -> str:
        return statement.sql

    def prepare(self) -> None:
        pass

    def execute(self, sql: str) -> None:
        step = next(self._script)
        if isinstance(step, RequestError):
            raise step
        self._value = step

    def result(self) -> pa.Table:
        return pa.table({"value": [self._value]})


class MeasureTest(unittest.TestCase):
    def test_verdicts(self) -> None:
        rejected, over_limit = RequestError("unknown function", 400), RequestError("out of memory", 422)
        cases: dict[str, tuple[Statement, list[int | RequestError], str]] = {
            "same result": (NEW, [1, 1], "measured"),
            "different result": (OLD, [2, 2], "problem"),
            "new form rejected": (NEW, [rejected], "unsupported"),
            "old form rejected": (OLD, [rejected], "problem"),
            "new form over a limit": (NEW, [over_limit], "problem"),
            "repetition fails": (NEW, [1, rejected], "problem"),
        }
        for name, (statement, script, verdict) in cases.items():
            with self.subTest(name):
                engines = {HERRINGBONE: ScriptedEngine(*script), CLICKHOUSE: ScriptedEngine(1, 1)}
                contenders = {name: Contender(engine, engine.text) for name, engine in engines.items()}
                ours = measure(statement, contenders, repetitions=1)[HERRINGBONE]
                found = {"measured": ours.best, "problem": ours.problem, "unsupported": ours.unsupported}
                self.assertEqual([key for key, value in found.items() if value is not None], [verdict])


def row(statement: Statement, ours: Measurement, baseline: Measurement, state: str = "compacted") -> Row:
    return Row("pods", state, statement, {HERRINGBONE: ours, BASELINE: baseline, CLICKHOUSE: Measurement([1])})


def outcome(title: str, rows: list[Row], binary: str, among: list[targets.Target] = targets.ADVISED) -> targets.Outcome:
    (target,) = (target for target in among if title in target.title)
    return targets.evaluate(target, rows, binary, {"pods": [OLD, NEW, OTHER]})


class TargetsTest(unittest.TestCase):
    def test_new_form_counts_only_for_a_binary_that_supports_it(self) -> None:
        rows = [
            row(OLD, Measurement([16]), Measurement([32])),
            row(NEW, Measurement([5, 2]), Measurement(unsupported="unknown function")),
            row(OTHER, Measurement([8]), Measurement([8])),
            row(OLD, Measurement([100]), Measurement([100]), state="flushed"),
        ]
        self.assertAlmostEqual(outcome("Pods", rows, HERRINGBONE).ratio or 0, 4)
        self.assertAlmostEqual(outcome("Pods", rows, BASELINE).ratio or 0, 16)
        self.assertEqual(outcome("worst statement, compacted", rows, HERRINGBONE), (8, rows[2], 2, 2))
        self.assertEqual(outcome("unflushed", rows, HERRINGBONE), (100, rows[3], 1, 4))
        self.assertIsNone(outcome("Hosts", rows, HERRINGBONE, targets.PLAIN).ratio)

    def test_plain_targets_ignore_new_forms(self) -> None:
        join = Statement("join-info-7d", "SELECT 4")
        rows = [
            row(OLD, Measurement([16]), Measurement()),
            row(NEW, Measurement([100]), Measurement()),
            row(join, Measurement([4]), Measurement()),
        ]
        self.assertAlmostEqual(outcome("Pods", rows, HERRINGBONE, targets.PLAIN).ratio or 0, 8)
        self.assertAlmostEqual(outcome("info metric", rows, HERRINGBONE, targets.PLAIN).ratio or 0, 4)
        self.assertEqual(outcome("worst statement, compacted", rows, HERRINGBONE, targets.PLAIN).worst, rows[0])

    def test_engines_partition_by_the_same_labels(self) -> None:
        for dialect in engine_herringbone.DIALECT, engine_clickhouse.DIALECT, engine_duckdb.DIALECT:
            self.assertEqual(dialect.translate("PARTITION BY SERIES(job, pod)"), "PARTITION BY job, pod")

    def test_failed_new_form_leaves_the_figure_incomplete(self) -> None:
        rows = [
            row(OLD, Measurement([16]), Measurement()),
            row(NEW, Measurement([0.1], problem="differs"), Measurement()),
            row(OTHER, Measurement([8]), Measurement()),
        ]
        self.assertEqual(outcome("worst statement, compacted", rows, HERRINGBONE), (8, rows[2], 1, 2))

    def test_each_series_function_form_replaces_a_row(self) -> None:
        replaced = {statement.replaces for statement in pods_statements.statements()}
        self.assertLessEqual(set(pods_statements.SERIES_FUNCTION_FORMS), replaced)
