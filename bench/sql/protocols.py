"""Sends the statements to a Herringbone node over its PostgreSQL port and over Flight SQL."""

from collections.abc import Callable, Mapping
from contextlib import closing

import psycopg
import pyarrow as pa
from pyarrow import flight

from engine_herringbone import Herringbone
from figures import FLIGHT, POSTGRES
from harness.protobuf import flight_sql_query
from harness.server import HOST, Node, RequestError


def _over_postgres(node: Node, sql: str) -> pa.Table:
    address = f"postgresql://bench@{HOST}:{node.postgres_port}/default?sslmode=disable&gssencmode=disable"
    with closing(psycopg.connect(address, autocommit=True)) as connection:
        cursor = connection.execute(sql)
        names = [column.name for column in cursor.description]
        rows = cursor.fetchall()
    return pa.table([pa.array([row[i] for row in rows]) for i in range(len(names))], names=names)


def _over_flight(node: Node, sql: str) -> pa.Table:
    with flight.connect(f"grpc://{HOST}:{node.flight_port}") as client:
        (endpoint,) = client.get_flight_info(flight.FlightDescriptor.for_command(flight_sql_query(sql))).endpoints
        return client.do_get(endpoint.ticket).read_all()


CLIENTS: Mapping[str, Callable[[Node, str], pa.Table]] = {POSTGRES: _over_postgres, FLIGHT: _over_flight}


class OverProtocol:
    """Another way into a node that is already running. Each statement has its own connection."""

    def __init__(self, engine: Herringbone, protocol: str) -> None:
        self.processes = engine.processes
        self._engine = engine
        self._query = CLIENTS[protocol]
        self._table = pa.table({})

    def prepare(self) -> None:
        self._engine.prepare()

    def execute(self, sql: str) -> None:
        try:
            self._table = self._query(self._engine.node, sql)
        except (psycopg.Error, pa.ArrowException, flight.FlightError) as error:
            raise RequestError(str(error)) from error

    def result(self) -> pa.Table:
        return self._table
