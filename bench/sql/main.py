"""Compares Herringbone's SQL with ClickHouse. Run it with make bench-sql; ../README.md describes the method."""

import sys
from collections.abc import Iterator, Sequence
from importlib import metadata

import contenders
import report
from engine_herringbone import version
from figures import BASELINE, CLICKHOUSE, DUCKDB, HERRINGBONE, Row
from harness import command
from hosts import Hosts
from measure import measure
from options import Options, parse
from pods import Pods
from statement import Statement
from store import Store, locked
from workload import Workload


def main() -> int:
    options = parse()
    workloads: list[Workload] = [Hosts(options.scale), Pods(options.scale)]
    selected = [workload for workload in workloads if _selected_statements(workload, options)]
    if not selected:
        print("bench-sql: --statements matches no statement of the selected workloads", file=sys.stderr)
        return 2
    for name, binary in options.binaries.items():
        print(f"{name}: {version(binary)}")
    print(f"{CLICKHOUSE}: chdb-core {metadata.version('chdb-core')}", flush=True)

    with locked(options.store):
        stores = [_prepare(workload, options) for workload in selected]
        if options.prepare_only:
            print(f"The data in {options.store} is ready.")
            return 0
        print(f"\n{report.LEGEND}")
        rows = [row for store in stores for state in options.states for row in _measure_state(store, state, options)]

    _summarize(rows, workloads, options)
    return 1 if any(row.has_problem for row in rows) else 0


def _selected_statements(workload: Workload, options: Options) -> list[Statement]:
    if workload.name not in options.workloads:
        return []
    return [statement for statement in workload.statements() if options.statements.search(statement.name)]


def _prepare(workload: Workload, options: Options) -> Store:
    # The baseline is usually the older binary, and only the newer one is sure to read the other's files.
    writer = options.baseline or options.binary
    store = Store(options.store / f"{workload.name}-{options.scale:g}", workload, writer, options.wait)
    for part in "flushed", "compacted", CLICKHOUSE, *(name for name in options.also if name in DUCKDB):
        store.part(part)
    return store


def _measure_state(store: Store, state: str, options: Options) -> Iterator[Row]:
    origin = "" if state == "unflushed" else f", written by {store.written_by(state)}"
    print(f"\n{store.workload.name}, {state}{origin}", flush=True)
    with contenders.start(store, state, options) as running:
        table = report.StatementTable(list(running))
        table.print_headings()
        for statement in _selected_statements(store.workload, options):
            row = Row(store.workload.name, state, statement, measure(statement, running, options.repetitions))
            table.print_row(row)
            if options.json:
                report.append_json(options.json, row, options.scale)
            yield row


def _summarize(rows: Sequence[Row], workloads: Sequence[Workload], options: Options) -> None:
    for protocol in options.protocols:
        report.print_comparison(rows, protocol, HERRINGBONE, f"CPU time over {protocol} relative to HTTP")
    report.print_comparison(rows, HERRINGBONE, BASELINE, "CPU time relative to the baseline")
    statements = {workload.name: workload.statements() for workload in workloads}
    conditions = f"at scale {options.scale:g}, {'after' if options.scan else 'without'} an unrelated scan of everything"
    for binary in reversed(options.binaries):
        report.print_targets(rows, binary, statements, conditions)
    report.print_agreement(rows)


if __name__ == "__main__":
    command.run("bench-sql", main)
