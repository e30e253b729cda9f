"""Encodes remote write 1.0 requests. A protobuf library would need a Python object for every sample."""

from collections.abc import Mapping, Sequence

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from harness.protobuf import message, string
from workload import Request

STALE_NAN_BITS = 0x7FF0000000000002

TIMESTAMP_BYTES = 6  # The length of a varint of milliseconds, from 1971 to 2109.


def time_series(labels: Mapping[str, str], times_ms: NDArray[np.int64], values: NDArray[np.float64]) -> bytes:
    """Returns one element of WriteRequest.timeseries."""
    pairs = (message(1, string(1, name), string(2, value)) for name, value in sorted(labels.items()))
    return message(1, *pairs, _samples(times_ms, values))


def request(series: Sequence[bytes]) -> Request:
    headers = {
        "Content-Encoding": "snappy",
        "Content-Type": "application/x-protobuf",
        "X-Prometheus-Remote-Write-Version": "0.1.0",
    }
    return Request("/api/v1/write", headers, pa.compress(b"".join(series), "snappy", asbytes=True))


def _samples(times_ms: NDArray[np.int64], values: NDArray[np.float64]) -> bytes:
    """All Sample messages have the same length, so they are the rows of a matrix of bytes."""
    rows = np.empty((len(times_ms), 12 + TIMESTAMP_BYTES), np.uint8)
    rows[:, 0] = 0x12  # TimeSeries.samples
    rows[:, 1] = 10 + TIMESTAMP_BYTES
    rows[:, 2] = 0x09  # Sample.value
    rows[:, 3:11] = values.view(np.uint8).reshape(-1, 8)
    rows[:, 11] = 0x10  # Sample.timestamp
    for i in range(TIMESTAMP_BYTES):
        continues = 128 if i < TIMESTAMP_BYTES - 1 else 0
        rows[:, 12 + i] = (times_ms >> 7 * i) & 127 | continues
    return bytes(rows.tobytes())
