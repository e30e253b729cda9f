"""Measures the CPU time and memory of another process and its descendants, on Linux."""

import contextlib
import os
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple


class Usage(NamedTuple):
    cpu_seconds: float
    memory_mib: float  # The largest growth of the resident sets.


class ProcessTree:
    """A process and its descendants, any of which may end at any time."""

    def __init__(self, pid: int) -> None:
        self.pid = pid

    def children(self) -> list[int]:
        return [int(pid) for text in _thread_files(self.pid, "children") for pid in text.split()]

    def measure(self, work: Callable[[], None]) -> Usage:
        for pid in self._pids():
            with contextlib.suppress(OSError):
                Path(f"/proc/{pid}/clear_refs").write_text("5")  # Resets VmHWM, the peak of the resident set.
        resident = self._memory_mib("VmRSS")
        before = self.cpu_seconds()
        work()
        self.settle()
        cpu = self.cpu_seconds() - before
        return Usage(cpu, sum(peak - resident.get(pid, peak) for pid, peak in self._memory_mib("VmHWM").items()))

    def settle(self) -> None:
        """Waits briefly for the work that follows a response, such as the reset of a worker."""
        for _ in range(20):
            time.sleep(0.02)
            if not any(") R " in stat for pid in self._pids() for stat in _thread_files(pid, "stat")):
                return

    def cpu_seconds(self) -> float:
        total = 0.0
        for pid in self._pids():
            after_name = _read(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()
            ended_children_ticks = sum(map(int, after_name[13:15]))  # cutime and cstime
            total += ended_children_ticks / os.sysconf("SC_CLK_TCK")
            with contextlib.suppress(OSError):
                # The clock that clock_getcpuclockid(3) returns. It counts nanoseconds, whereas /proc counts ticks.
                total += time.clock_gettime(~pid << 3 | 2)
        return total

    def _pids(self) -> list[int]:
        return [self.pid, *(pid for child in self.children() for pid in ProcessTree(child)._pids())]

    def _memory_mib(self, field: str) -> dict[int, float]:
        matches = {pid: re.search(field + r":\s+(\d+)", _read(Path(f"/proc/{pid}/status"))) for pid in self._pids()}
        return {pid: int(match[1]) / 1024 for pid, match in matches.items() if match}


def _thread_files(pid: int, name: str) -> list[str]:
    try:
        threads = list(Path(f"/proc/{pid}/task").iterdir())
    except OSError:  # The process has ended.
        return []
    return [_read(thread / name) for thread in threads]


def _read(path: Path) -> str:
    try:
        return path.read_text()
    except OSError:  # The process or thread has ended.
        return ""
