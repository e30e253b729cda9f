"""Just enough of Protocol Buffers to write requests and check responses."""

import struct
from collections.abc import Iterator

VARINT, FIXED64, BYTES = 0, 1, 2


def varint(n: int) -> bytes:
    out = bytearray()
    while n > 127:
        out.append(n & 127 | 128)
        n >>= 7
    out.append(n)
    return bytes(out)


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Returns the number and the position after it."""
    n = shift = 0
    while True:
        byte = data[at]
        at += 1
        n |= (byte & 127) << shift
        if byte < 128:
            return n, at
        shift += 7


def zigzag(n: int) -> int:
    return n << 1 ^ n >> 63


def unzigzag(n: int) -> int:
    return n >> 1 ^ -(n & 1)


def integer(field: int, n: int) -> bytes:
    return varint(field << 3 | VARINT) + varint(n)


def double(field: int, value: float) -> bytes:
    return varint(field << 3 | FIXED64) + struct.pack("<d", value)


def fixed64(field: int, n: int) -> bytes:
    return varint(field << 3 | FIXED64) + struct.pack("<Q", n)


def message(field: int, *parts: bytes) -> bytes:
    body = b"".join(parts)
    return varint(field << 3 | BYTES) + varint(len(body)) + body


def string(field: int, text: str) -> bytes:
    return message(field, text.encode())


class Message:
    """A decoded message. Nested messages are decoded on demand."""

    def __init__(self, data: bytes) -> None:
        self.integers: dict[int, int] = {}
        self.parts: dict[int, list[bytes]] = {}
        at = 0
        while at < len(data):
            tag, at = read_varint(data, at)
            if tag & 7 == VARINT:
                self.integers[tag >> 3], at = read_varint(data, at)
                continue
            size, at = (8, at) if tag & 7 == FIXED64 else read_varint(data, at)
            self.parts.setdefault(tag >> 3, []).append(data[at : at + size])
            at += size

    def raw(self, field: int) -> bytes:
        return self.parts.get(field, [b""])[0]

    def double(self, field: int) -> float:
        return float(struct.unpack("<d", self.raw(field) or bytes(8))[0])

    def each(self, field: int) -> Iterator[Message]:
        return map(Message, self.parts.get(field, []))


def flight_sql_query(sql: str) -> bytes:
    """Returns the command of a Flight descriptor that runs a statement."""
    kind = string(1, "type.googleapis.com/arrow.flight.protocol.sql.CommandStatementQuery")
    return kind + message(2, string(1, sql))
