"""Starts the engines on one state of a workload's data."""

import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from engine_clickhouse import ClickHouse
from engine_duckdb import DuckDB
from engine_herringbone import Herringbone
from figures import CLICKHOUSE, CLICKHOUSE_WIDE, DUCKDB, HERRINGBONE
from harness.server import RequestError
from measure import Contender
from options import Options
from protocols import OverProtocol
from store import Store
from workload import Workload

NEVER_FLUSH = {"storage": {"memory_per_generation": "2GiB", "flush_interval": "24h"}}

UNRELATED_SCAN = "SELECT max(value) FROM samples"


@contextmanager
def start(store: Store, state: str, options: Options) -> Iterator[dict[str, Contender]]:
    with ExitStack() as stack:
        # Each node gets its own copy, so that no binary changes what another one or a later run finds.
        copies = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="running-", dir=options.store)))
        nodes = {}
        for name, binary in options.binaries.items():
            if state != "unflushed":
                shutil.copytree(store.part(state), copies / name)
            config = NEVER_FLUSH if state == "unflushed" else None
            nodes[name] = stack.enter_context(closing(Herringbone(binary, copies / name, options.wait, config)))
        if state == "unflushed":
            _write_without_flushing(store.workload, list(nodes.values()))
        if options.scan:
            for node in nodes.values():
                node.prepare()
                node.execute(UNRELATED_SCAN)
        contenders = {name: Contender(node, node.text) for name, node in nodes.items()}
        for protocol in options.protocols:
            contenders[protocol] = Contender(OverProtocol(nodes[HERRINGBONE], protocol), nodes[HERRINGBONE].text)

        clickhouse = stack.enter_context(closing(ClickHouse(store.part(CLICKHOUSE))))
        contenders[CLICKHOUSE] = Contender(clickhouse, clickhouse.text)
        for name in options.also if state == "compacted" else ():
            if name == CLICKHOUSE_WIDE:
                contenders[name] = Contender(clickhouse, clickhouse.wide_text)
            elif name in DUCKDB:
                duckdb = stack.enter_context(closing(DuckDB(store.part(name))))
                contenders[name] = Contender(duckdb, duckdb.text)
        yield contenders


def _write_without_flushing(workload: Workload, nodes: Sequence[Herringbone]) -> None:
    for requests in workload.flushes():
        for request in requests:
            for node in nodes:
                node.write(request)
    if any(node.sample_files() for node in nodes):
        raise RequestError("a node has flushed, so the data does not fit in its memory: lower --scale")
