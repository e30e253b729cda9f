"""Lets the engines take turns at a statement, and checks their results against ClickHouse."""

from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import NamedTuple

import pyarrow as pa

import agreement
from engine import Engine
from figures import CLICKHOUSE, Measurement
from harness.server import RequestError
from statement import Statement

# Slow statements vary less, so they are repeated only while their total CPU seconds are below these limits.
BUDGET_FOR_SECOND_RUN = 5.0
BUDGET_FOR_LATER_RUNS = 2.5


class Contender(NamedTuple):
    engine: Engine
    text: Callable[[Statement], str | None]  # The statement in the engine's SQL, or None if it cannot express it.


def measure(statement: Statement, contenders: Mapping[str, Contender], repetitions: int) -> dict[str, Measurement]:
    texts = {name: text for name, contender in contenders.items() if (text := contender.text(statement))}
    measurements = {name: Measurement() for name in texts}
    results: dict[str, pa.Table] = {}
    for _ in range(1 + repetitions):
        for name, text in texts.items():
            engine, measurement = contenders[name].engine, measurements[name]
            if not _needs_run(measurement):
                continue
            try:
                _run(engine, text, measurement)
                if name not in results:
                    results[name] = engine.result()
            except RequestError as error:
                if statement.replaces and error.status == HTTPStatus.BAD_REQUEST and name not in results:
                    measurement.unsupported = str(error)
                else:
                    measurement.problem = f"failed: {error}"
                engine.processes.settle()

    for name, result in results.items():
        measurements[name].result_rows = result.num_rows
        if name == CLICKHOUSE or CLICKHOUSE not in results:  # In the second case, its failure is already a problem.
            continue
        if difference := agreement.difference(result, results[CLICKHOUSE], statement.tolerance):
            measurements[name].problem = f"differs from ClickHouse: {difference}"
    return measurements


def _needs_run(measurement: Measurement) -> bool:
    if measurement.problem or measurement.unsupported:
        return False
    budget = BUDGET_FOR_SECOND_RUN if len(measurement.cpu_seconds) == 1 else BUDGET_FOR_LATER_RUNS
    return sum(measurement.cpu_seconds) <= budget


def _run(engine: Engine, sql: str, measurement: Measurement) -> None:
    engine.prepare()
    usage = engine.processes.measure(lambda: engine.execute(sql))
    measurement.cpu_seconds.append(usage.cpu_seconds)
    measurement.memory_mib = max(measurement.memory_mib, usage.memory_mib)
