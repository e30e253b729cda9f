"""Just enough of Snappy, Prometheus' chunks, Parquet and Arrow to check responses."""

import struct
from collections.abc import Iterator

from harness.protobuf import read_varint, unzigzag

Sample = tuple[int, float]


def unsnappy(block: bytes) -> bytes:
    _, at = read_varint(block, 0)
    out = bytearray()
    while at < len(block):
        kind, size = block[at] & 3, block[at] >> 2
        at += 1
        if kind == 0:
            if size >= 60:
                width = size - 59
                size = int.from_bytes(block[at : at + width], "little")
                at += width
            out += block[at : at + size + 1]
            at += size + 1
            continue
        width = 1 << kind - 1
        distance = int.from_bytes(block[at : at + width], "little")
        at += width
        if kind == 1:
            distance |= size >> 3 << 8
            size = (size & 7) + 3
        size += 1
        start = len(out) - distance
        out += (out[start : start + size] * (size // distance + 1))[:size]
    return bytes(out)


class Bits:
    def __init__(self, data: bytes) -> None:
        self.value, self.left = int.from_bytes(data, "big"), 8 * len(data)

    def read(self, width: int) -> int:
        self.left -= width
        return self.value >> self.left & (1 << width) - 1

    def varint(self) -> int:
        n = shift = 0
        while (byte := self.read(8)) > 127:
            n |= (byte & 127) << shift
            shift += 7
        return n | byte << shift

    def delta_of_delta(self) -> int:
        ones = 0
        while ones < 4 and self.read(1):
            ones += 1
        width = (0, 14, 17, 20, 64)[ones]
        n = self.read(width)
        return n - (1 << width) if width and n > 1 << width - 1 else n


def xor_samples(chunk: bytes) -> Iterator[Sample]:
    """Decodes a chunk in Prometheus' XOR encoding."""
    bits = Bits(chunk)
    time = delta = value = width = trailing = 0
    for i in range(bits.read(16)):
        if i == 0:
            time, value = unzigzag(bits.varint()), bits.read(64)
        else:
            delta += bits.varint() if i == 1 else bits.delta_of_delta()
            time += delta
            if bits.read(1):
                if bits.read(1):
                    leading, width = bits.read(5), bits.read(6) or 64
                    trailing = 64 - leading - width
                value ^= bits.read(width) << trailing
        yield time, struct.unpack(">d", value.to_bytes(8, "big"))[0]


def parquet_rows(file: bytes) -> int:
    """Returns num_rows from the footer, which starts with the version, the schema and that number."""
    footer = file[-8 - int.from_bytes(file[-8:-4], "little") :]
    at = 0
    for _ in ("version", "schema"):
        at = _skip_thrift(footer, at + 1, footer[at] & 15)
    return unzigzag(read_varint(footer, at + 1)[0])


def _skip_thrift(data: bytes, at: int, kind: int) -> int:
    """Skips a value in Thrift's compact protocol. It knows only the types that a Parquet schema has."""
    match kind:
        case 1 | 2:  # Boolean
            return at
        case 3:  # Byte
            return at + 1
        case 4 | 5 | 6:  # Integer
            return read_varint(data, at)[1]
        case 8:  # String
            size, at = read_varint(data, at)
            return at + size
        case 9:  # List
            element = data[at] & 15
            count, at = (data[at] >> 4, at + 1) if data[at] >> 4 < 15 else read_varint(data, at + 1)
            for _ in range(count):
                at = _skip_thrift(data, at, element)
            return at
        case 12:  # Struct
            while header := data[at]:
                at = at + 1 if header >> 4 else read_varint(data, at + 1)[1]
                at = _skip_thrift(data, at, header & 15)
            return at + 1
    raise ValueError(f"unexpected Thrift type {kind}")


def arrow_rows(stream: bytes) -> int:
    """Counts the rows of an Arrow IPC stream."""
    rows = at = 0
    while size := _int(stream, at + 4, 4):
        batch_rows, body_size = arrow_header(stream[at + 8 : at + 8 + size])
        rows += batch_rows
        at += 8 + size + body_size
    return rows


def arrow_header(header: bytes) -> tuple[int, int]:
    """Returns the number of rows and the size of the body of an Arrow message."""
    record_batch = 3
    root = _int(header, 0, 4)
    body_size = _table_field(header, root, 3, 8)
    if _table_field(header, root, 1, 1) != record_batch:
        return 0, body_size
    reference = root + _field_offset(header, root, 2)
    return _table_field(header, reference + _int(header, reference, 4), 0, 8), body_size


def _int(data: bytes, at: int, width: int) -> int:
    return int.from_bytes(data[at : at + width], "little", signed=True)


def _field_offset(flatbuffer: bytes, table: int, field: int) -> int:
    vtable = table - _int(flatbuffer, table, 4)
    slot = 4 + 2 * field
    return _int(flatbuffer, vtable + slot, 2) if slot < _int(flatbuffer, vtable, 2) else 0


def _table_field(flatbuffer: bytes, table: int, field: int, width: int) -> int:
    offset = _field_offset(flatbuffer, table, field)
    return _int(flatbuffer, table + offset, width) if offset else 0
