"""Tests of what the benchmark concludes from its measurements. make bench-interfaces runs them first."""

import unittest
from dataclasses import replace

from comparison import FILES, Comparison, compare, problems
from measure import ALL, Case, Result
from report import notes
from servers import HERRINGBONE, PROMETHEUS, VICTORIAMETRICS

CASE = Case("case", lambda server, variant: b"", lambda server, response: None)


class ReferenceTest(unittest.TestCase):
    def test_the_cheaper_peer_counts(self) -> None:
        results = {"case": Result(CASE, {HERRINGBONE: 1, PROMETHEUS: 4, VICTORIAMETRICS: 2})}
        self.assertEqual(compare("case", results), Comparison(1, VICTORIAMETRICS, 2))

    def test_another_format_counts_in_the_same_state(self) -> None:
        other = replace(CASE, name="other", versus=["case"], versus_self=True)
        results = {
            "case": Result(CASE, {HERRINGBONE: 1}),
            "case" + FILES: Result(CASE, {HERRINGBONE: 3, PROMETHEUS: 2}),
            "other" + FILES: Result(other, {HERRINGBONE: 6}),
        }
        self.assertEqual(compare("other" + FILES, results), Comparison(6, "own case", 3))

    def test_a_failed_case_is_a_problem_and_has_no_ratio(self) -> None:
        results = {"case": Result(CASE, error="HTTP 500")}
        self.assertIsNone(compare("case", results))
        self.assertEqual(list(problems("case", results)), ["HTTP 500"])


class AnswerTest(unittest.TestCase):
    def test_verdicts(self) -> None:
        ours = [("a", 1.0), ("b", 2.0)]
        cases: dict[str, tuple[list[object], bool]] = {
            "rounding": ([ours, ours, [("a", 1.0 + 1e-12), ("b", 2.0)]], True),
            "values that are not compared": ([ours, ours, [("a", None), ("b", None)]], True),
            "a value of one peer": ([ours, ours, [("a", 1.0), ("b", 2.1)]], False),
            "a label": ([ours, [("a", 1.0), ("c", 2.0)], ours], False),
            "a missing series": ([ours[:1], ours, ours], False),
            "all empty": ([[], [], []], False),
        }
        for name, (answers, agree) in cases.items():
            with self.subTest(name):
                result = Result(CASE, dict.fromkeys(ALL, 1), dict(zip(ALL, answers, strict=True)))
                self.assertEqual(not list(problems("case", {"case": result})), agree)

    def test_sizes_of_compressed_responses(self) -> None:
        for theirs, note in (10, "the response is 10 times as large"), (60, ""), (0, ""):
            with self.subTest(theirs):
                result = Result(replace(CASE, compressed=True), response_bytes={HERRINGBONE: 100, PROMETHEUS: theirs})
                self.assertEqual(notes("case", result), note)
