"""Just enough of Snappy to write requests."""

import struct

from harness.protobuf import varint


def snappy(data: bytes) -> bytes:
    """Returns a valid Snappy block that consists of one literal."""
    return varint(len(data)) + bytes([63 << 2]) + struct.pack("<I", len(data) - 1) + data
