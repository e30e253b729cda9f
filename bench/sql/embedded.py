"""Runs an embedded database in a process of its own, so that it is measured like a server."""

import contextlib
import enum
import multiprocessing
from collections.abc import Callable
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Protocol

import pyarrow as pa

from harness.server import RequestError
from harness.usage import ProcessTree


class Database(Protocol):
    """The part of an engine that lives in the child process."""

    def execute(self, sql: str) -> None: ...

    def result(self) -> pa.Table: ...

    def close(self) -> None: ...


class Command(enum.Enum):
    """What the child process accepts besides SQL."""

    SEND_RESULT = enum.auto()
    STOP = enum.auto()


class Embedded:
    """The child process retains a result until it is requested, so that sending it is not measured."""

    def __init__(self, open_database: Callable[[Path], Database], path: Path) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, child_end = context.Pipe()
        self._process = context.Process(target=_serve, args=(child_end, open_database, path), daemon=True)
        self._process.start()
        child_end.close()  # Otherwise, reading from a child that has died would block forever.
        assert self._process.pid is not None
        self.processes = ProcessTree(self._process.pid)
        self.execute("SELECT 1")  # Waits for the start, which must not count towards the first statement.

    def execute(self, sql: str) -> None:
        self._call(sql)

    def result(self) -> pa.Table:
        return self._call(Command.SEND_RESULT)

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._pipe.send(Command.STOP)
        self._process.join()

    def _call(self, request: str | Command) -> pa.Table | None:
        try:
            self._pipe.send(request)
            response = self._pipe.recv()
        except (EOFError, OSError) as error:
            raise RequestError(f"the process of {type(self).__name__} has ended") from error
        if isinstance(response, RequestError):
            raise response
        return response


def _serve(pipe: Connection, open_database: Callable[[Path], Database], path: Path) -> None:
    with contextlib.closing(open_database(path)) as database:
        while (request := pipe.recv()) is not Command.STOP:
            try:
                if request is Command.SEND_RESULT:
                    pipe.send(database.result())
                else:
                    database.execute(request)
                    pipe.send(None)
            except Exception as error:  # Each library has its own exceptions, and not all can be pickled.
                pipe.send(RequestError(str(error)))
