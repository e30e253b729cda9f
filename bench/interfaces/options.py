"""The command line."""

import argparse
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from harness.arguments import binary, regex
from measure import Case

SMALL_PODS, MIN_PODS, GROWTH = 50, 20, 10

DESCRIPTION = """Compares the CPU time of Herringbone's interfaces with that of Prometheus and VictoriaMetrics.
The exit code is 1 if a request fails or the answers differ. bench/README.md describes the method."""


@dataclass(frozen=True)
class Options:
    binary: Path
    prometheus: Path
    victoria_metrics: Path
    scale: float
    seed: int
    only: re.Pattern[str]
    skip: re.Pattern[str]

    @property
    def pods(self) -> tuple[int, int]:
        """The sizes of the small and the large input."""
        small = round(SMALL_PODS * self.scale)
        return small, GROWTH * small

    def shows(self, name: str) -> bool:
        return bool(self.only.search(name)) and not self.skip.search(name)

    def needed(self, cases: Iterable[Case], state: str = "") -> list[Case]:
        """Returns the cases to show, and those that they are compared with."""
        cases = list(cases)
        names = {name for case in cases if self.shows(case.name + state) for name in (case.name, *case.versus)}
        return [case for case in cases if case.name in names]


def parse() -> Options:
    parser = argparse.ArgumentParser(prog="bench-interfaces", description=DESCRIPTION)
    flag = parser.add_argument
    flag("--binary", type=binary, required=True, help="the Herringbone binary to measure")
    flag("--prometheus", type=binary, required=True, metavar="BINARY")
    flag("--victoria-metrics", type=binary, required=True, metavar="BINARY")
    flag("--scale", type=float, default=1, help="the default of 1 is 10,000 and 100,000 series")
    flag("--seed", type=int, default=1, help="chooses the labels, the values and the order of requests (default: 1)")
    flag("--only", type=regex, default="", metavar="REGEX", help="run the matching cases, such as 'read/.*@files'")
    flag("--skip", type=regex, default="^$", metavar="REGEX", help="leave out the matching cases")
    options = Options(**vars(parser.parse_args()))
    if not options.scale >= MIN_PODS / SMALL_PODS:
        parser.error(f"--scale must be at least {MIN_PODS / SMALL_PODS}")
    return options
