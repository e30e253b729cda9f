"""Computes usable cores from a Go execution trace that was recorded while the CPU profiler ran.

Each CPU sample stands for 10 ms of work. If n goroutines of a stage were running or runnable at that moment, enough
cores would have done that work in 10/n ms. A goroutine that waits for a core counts as runnable, so the result does not
depend on the cores of the machine. It is an upper bound, because it ignores memory bandwidth, contention and I/O.
"""

import bisect
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from harness.protobuf import read_varint

SAMPLE_SECONDS = 0.01
HEADER_BYTES = 16

# The numbers of batches and events, as in the package internal/trace/tracev2 of Go 1.26 and 1.27.
BATCH, STACKS, STRINGS, SAMPLES, EXPERIMENT, SYNC, END = 1, 2, 4, 6, 49, 50, 52
CREATE, START, DESTROY, BLOCK, UNBLOCK, SYSCALL, RETURN, RETURN_BLOCKED = 14, 16, 17, 20, 21, 22, 23, 24
STATUS, SWITCH, SWITCH_DESTROY, STATUS_STACK = 25, 45, 46, 48
RUNNABLE, RUNNING, IN_SYSCALL = 1, 2, 3
# The number of arguments of the events from 9 to 48, after their time.
ARGUMENTS = dict(enumerate(map(int, "2203231200223200320121112110111423342234"), 9))


class Reader:
    def __init__(self, data: bytes, at: int = 0) -> None:
        self.data, self.at = data, at

    def more(self) -> bool:
        return self.at < len(self.data)

    def number(self) -> int:
        n, self.at = read_varint(self.data, self.at)
        return n

    def numbers(self, count: int) -> list[int]:
        return [self.number() for _ in range(count)]

    def take(self, size: int) -> bytes:
        self.at += size
        return self.data[self.at - size : self.at]


class Batch(NamedTuple):
    generation: int
    thread: int
    time: int
    body: bytes


def batches(data: bytes) -> Iterator[Batch]:
    reader = Reader(data, HEADER_BYTES)
    try:
        while reader.more():
            kind = reader.take(1)[0]
            if kind == END:
                continue
            if kind not in (BATCH, EXPERIMENT):
                raise ValueError(f"unknown trace format: a batch has the type {kind}")
            if kind == EXPERIMENT:
                reader.take(1)
            generation, thread, time, size = reader.numbers(4)
            body = reader.take(size)
            if kind == BATCH and 0 < size == len(body):
                yield Batch(generation, thread, time, body)
    except IndexError:  # The recording ends when its connection is closed.
        return


class Sample(NamedTuple):
    time: int
    goroutine: int
    generation: int
    stack: int


class Change(NamedTuple):
    time: int
    goroutine: int
    is_ready: bool
    syscall: tuple[int, int] | None = None  # The generation and stack of a system call that begins.


class Usage(NamedTuple):
    cpu_seconds: float
    shortest_seconds: float  # With a core for each goroutine that is ready.

    @property
    def usable_cores(self) -> float:
        return self.cpu_seconds / self.shortest_seconds


class Trace:
    def __init__(self, data: bytes) -> None:
        # Strings and stacks are numbered per generation.
        self._strings: dict[tuple[int, int], str] = {}
        self._stacks: dict[tuple[int, int], list[int]] = {}
        self._samples: list[Sample] = []
        self._changes: list[Change] = []
        self._running: dict[int, int] = {}  # The goroutine of each thread.
        for batch in batches(data):
            if batch.body[0] in (STACKS, STRINGS, SAMPLES):
                self._read_table(batch)
            elif batch.body[0] != SYNC:
                self._read_events(batch)
        self._changes.sort(key=lambda change: change.time)

    def _read_table(self, batch: Batch) -> None:
        kind, reader = batch.body[0], Reader(batch.body, 1)
        while reader.more():
            reader.take(1)  # The type of the entry.
            if kind == STRINGS:
                key, size = reader.numbers(2)
                self._strings[batch.generation, key] = reader.take(size).decode(errors="replace")
            elif kind == STACKS:
                key, depth = reader.numbers(2)  # A frame has an address, a function, a file and a line.
                self._stacks[batch.generation, key] = reader.numbers(4 * depth)[1::4]
            else:
                time, _, _, goroutine, stack = reader.numbers(5)
                self._samples.append(Sample(time, goroutine, batch.generation, stack))

    def _read_events(self, batch: Batch) -> None:
        time, reader = batch.time, Reader(batch.body)
        while reader.more():
            event = reader.take(1)[0]
            time += reader.number()
            arguments = reader.numbers(ARGUMENTS[event])
            if event in (STATUS, STATUS_STACK):
                goroutine, thread, status = arguments[:3]
                self._changes.append(Change(time, goroutine, status in (RUNNABLE, RUNNING)))
                if status in (RUNNING, IN_SYSCALL) and thread == batch.thread:
                    self._running[thread] = goroutine
            if event in (BLOCK, DESTROY, SYSCALL, SWITCH, SWITCH_DESTROY, RETURN, RETURN_BLOCKED):
                current = self._running.get(batch.thread, -1)
                syscall = (batch.generation, arguments[1]) if event == SYSCALL else None
                self._changes.append(Change(time, current, event in (RETURN, RETURN_BLOCKED), syscall))
            if event in (CREATE, UNBLOCK, START, SWITCH, SWITCH_DESTROY):
                self._changes.append(Change(time, arguments[0], True))
            if event in (START, SWITCH, SWITCH_DESTROY):
                self._running[batch.thread] = arguments[0]

    def _stacks_with(self, functions: Sequence[str]) -> set[tuple[int, int]]:
        names = {key for key, name in self._strings.items() if any(part in name for part in functions)}
        return {key for key, frames in self._stacks.items() if any((key[0], frame) in names for frame in frames)}

    def usage(self, functions: Sequence[str], cores: int) -> Usage:
        """Measures the samples that have one of these substrings in the name of a function on their stack."""
        stacks = self._stacks_with(functions)
        in_c = self._stacks_with(["._Cfunc_"])  # The trace shows a call of C, such as zstd, as a system call.
        samples = [sample for sample in self._samples if (sample.generation, sample.stack) in stacks]
        members = {sample.goroutine for sample in samples}
        ready: set[int] = set()
        times, counts = [0], [0]
        for change in self._changes:
            if change.goroutine in members:
                (ready.add if change.is_ready or change.syscall in in_c else ready.discard)(change.goroutine)
                times.append(change.time)
                counts.append(len(ready))
        widths = (counts[bisect.bisect_right(times, sample.time) - 1] for sample in samples)
        return Usage(SAMPLE_SECONDS * len(samples), sum(SAMPLE_SECONDS / min(max(n, 1), cores) for n in widths))
