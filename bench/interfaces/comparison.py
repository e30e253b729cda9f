"""Compares the cost and the answer of a case with those of its references."""

from collections.abc import Iterator
from dataclasses import dataclass

from measure import Result, difference
from servers import HERRINGBONE

UNFLUSHED, FILES = "@unflushed", "@files"

Results = dict[str, Result]
"""By the name of the case, followed by the state of the data if it has one."""


@dataclass(frozen=True)
class Comparison:
    """One case at one size."""

    seconds: float
    reference: str
    reference_seconds: float

    @property
    def ratio(self) -> float:
        return self.seconds / self.reference_seconds


def references(name: str, results: Results) -> Iterator[tuple[str, Result, str]]:
    """Yields the description, the result and the server of each measurement that a case is compared with."""
    result = results[name]
    state = name.removeprefix(result.case.name)
    for other in [results[versus + state] for versus in result.case.versus] or [result]:
        for server in other.seconds:
            if result.case.versus_self and server == HERRINGBONE:
                yield "own " + other.case.name.rpartition("/")[2], other, server
            elif not result.case.versus_self and server != HERRINGBONE:
                yield server, other, server


def compare(name: str, results: Results) -> Comparison | None:
    costs = [(other.seconds[server], description) for description, other, server in references(name, results)]
    if results[name].error or not costs:
        return None
    seconds, description = min(costs)
    return Comparison(results[name].seconds[HERRINGBONE], description, seconds)


def problems(name: str, results: Results) -> Iterator[str]:
    result = results[name]
    if result.error:
        yield result.error
        return
    answer = result.answers[HERRINGBONE]
    if is_empty(answer) and not result.case.may_be_empty:
        yield "the answer is empty"
    for description, other, server in references(name, results):
        if found := difference(answer, other.answers[server]):
            yield f"the answer differs from {description}: {found}"


def is_empty(answer: object) -> bool:
    return all(map(is_empty, answer)) if isinstance(answer, list | tuple) else not answer
