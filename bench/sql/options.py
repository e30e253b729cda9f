"""The command line."""

import argparse
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from figures import BASELINE, CLICKHOUSE_WIDE, DUCKDB, FLIGHT, HERRINGBONE, POSTGRES
from harness.arguments import absolute, binary, regex

WORKLOADS = ("hosts", "pods")
STATES = ("compacted", "flushed", "unflushed")
FURTHER_PROTOCOLS = (POSTGRES, FLIGHT)
FURTHER_ENGINES = (CLICKHOUSE_WIDE, *DUCKDB)

DESCRIPTION = """Compares the CPU time of Herringbone's SQL with ClickHouse, and checks that the results agree.
The exit code is 1 if a statement fails or a result differs. bench/README.md describes the method."""


@dataclass(frozen=True)
class Options:
    binary: Path
    baseline: Path | None
    store: Path
    workloads: Sequence[str]
    states: Sequence[str]
    statements: re.Pattern[str]
    protocols: Sequence[str]
    also: Sequence[str]
    scale: float
    repetitions: int
    scan: bool
    wait: int
    prepare_only: bool
    json: Path | None

    @property
    def binaries(self) -> dict[str, Path]:
        return {HERRINGBONE: self.binary} | ({BASELINE: self.baseline} if self.baseline else {})


def parse() -> Options:
    parser = argparse.ArgumentParser(prog="bench-sql", description=DESCRIPTION)
    flag = parser.add_argument
    flag("--binary", type=binary, required=True, help="the Herringbone binary to measure")
    flag("--baseline", type=binary, metavar="BINARY", help="a second binary to measure in turns with the first")
    flag("--store", type=absolute, required=True, metavar="DIR", help="retains the prepared data for later runs")
    flag("--workloads", type=_some_of(WORKLOADS), default=WORKLOADS, help=f"default: {','.join(WORKLOADS)}")
    flag("--states", type=_some_of(STATES), default=STATES, help=f"default: {','.join(STATES)}")
    flag("--statements", type=regex, default="", metavar="REGEX", help="selects statements by a part of their name")
    flag(
        "--protocols",
        type=_some_of(FURTHER_PROTOCOLS),
        default=(),
        help=f"further protocols over which to run the statements, besides HTTP: {','.join(FURTHER_PROTOCOLS)}",
    )
    flag(
        "--also",
        type=_some_of(FURTHER_ENGINES),
        default=(),
        metavar="ENGINES",
        help=f"further engines to measure on compacted data: {','.join(FURTHER_ENGINES)}",
    )
    flag("--scale", type=float, default=1, help="the default of 1 is 21 million samples of hosts and 23 of pods")
    flag("--repetitions", type=int, default=3, help="the maximum number of runs after the first (default: 3)")
    flag("--no-scan", dest="scan", action="store_false", help="omit the scan of all samples before the statements")
    flag("--wait", type=int, default=600, metavar="SECONDS", help="for a starting or overloaded node (default: 600)")
    flag("--prepare-only", action="store_true", help="prepare the data and measure nothing")
    flag("--json", type=absolute, metavar="FILE", help="append every measurement to this file, one row per line")
    options = Options(**vars(parser.parse_args()))
    if not options.scale > 0 or options.wait <= 0:
        parser.error("--scale and --wait must be positive")
    if options.repetitions < 0:
        parser.error("--repetitions must not be negative")
    return options


def _some_of(choices: Sequence[str]) -> Callable[[str], list[str]]:
    def parse_list(text: str) -> list[str]:
        names = text.split(",")
        for name in names:
            if name not in choices:
                raise argparse.ArgumentTypeError(f"{name!r} is not one of {', '.join(choices)}")
        return [choice for choice in choices if choice in names]

    return parse_list
