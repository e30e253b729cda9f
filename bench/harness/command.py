"""Runs a benchmark as a command."""

import signal
import sys
from collections.abc import Callable
from typing import NoReturn

from harness.server import RequestError


def run(name: str, main: Callable[[], int]) -> NoReturn:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stops the servers, as Ctrl-C does.
    try:
        sys.exit(main())
    except RequestError as error:
        sys.exit("\n".join([f"{name}: {error}", *getattr(error, "__notes__", [])]))
    except KeyboardInterrupt:
        sys.exit(f"{name}: interrupted")
