"""A statement of the benchmark, and the macros that adapt its text to each engine."""

import dataclasses
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime

START_MS = 1_772_323_200_000  # 2026-03-01T00:00Z, where the data of both workloads begins.

BUCKET_SECONDS = {"MINUTE": 60, "FIVE_MINUTES": 300, "HOUR": 3600, "DAY": 86400}


@dataclasses.dataclass(frozen=True)
class Statement:
    """One row of the report. An engine runs `sql`, unless it has a text of its own."""

    name: str
    sql: str
    clickhouse: str | None = None
    wide: str | None = None  # For ClickHouse with one column per field.
    tolerance: float = 1e-9  # Relative. It is higher where promql() extrapolates and plain SQL does not.
    herringbone: str | None = None
    replaces: str | None = None  # The row that this one replaces in the targets for new forms.

    @property
    def uses_promql(self) -> bool:
        return "promql(" in self.sql

    def new_form(self, feature: str, sql: str) -> Statement:
        """Returns a row in which Herringbone uses a newer feature, and the other engines keep their statement."""
        return dataclasses.replace(self, name=f"{self.name}/{feature}", herringbone=sql, replaces=self.name)


@dataclasses.dataclass(frozen=True)
class Dialect:
    """How an engine spells the macros, which are the upper-case function names in statements."""

    bucket: Callable[[int], str]  # The start of a sample's interval, given the interval's length in seconds.
    macros: Mapping[str, str]  # {0} and {1} stand for single arguments, and {all} for the whole list.

    def translate(self, sql: str) -> str:
        for name, seconds in BUCKET_SECONDS.items():
            sql = sql.replace(name + "()", self.bucket(seconds))
        for name, template in self.macros.items():
            sql = _expand(sql, name, template)
        return sql


def _expand(sql: str, name: str, template: str) -> str:
    call = name + r"\(((?:[^()]|\([^()]*\))*)\)"  # The arguments may contain one level of parentheses.
    return re.sub(call, lambda match: template.format(*match[1].split(", "), all=match[1]), sql)


def at(hours: float) -> str:
    """Returns the SQL literal for a number of hours after the start of the data."""
    return datetime.fromtimestamp(START_MS / 1000 + hours * 3600, UTC).strftime("'%Y-%m-%d %H:%M:%S'")


def during(first_hour: float, last_hour: float, column: str = "time") -> str:
    return f"{column} >= {at(first_hour)} AND {column} < {at(last_hour)}"
