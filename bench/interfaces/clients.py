"""Minimal clients for gRPC and the PostgreSQL protocol."""

import io
import socket
import struct
from typing import Self

from harness.server import HOST, TIMEOUT, RequestError

DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM = ACK = 1
END_HEADERS = 4
INITIAL_WINDOW_SIZE = 4
DEFAULT_WINDOW, MAX_WINDOW, MAX_FRAME = 65_535, 2**31 - 1, 16_384


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((HOST, port), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = io.BufferedReader(socket.SocketIO(self.socket, "rb"), 1 << 20)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.reader.close()
        self.socket.close()

    def read(self, size: int) -> bytes:
        data = self.reader.read(size)
        if len(data) < size:
            raise RequestError("the server closed the connection")
        return data


class Postgres(Connection):
    def __init__(self, port: int) -> None:
        super().__init__(port)
        startup = struct.pack("!I", 3 << 16) + b"user\0bench\0database\0default\0\0"
        self.socket.sendall(struct.pack("!I", len(startup) + 4) + startup)
        self._result()

    def query(self, statement: str) -> bytes:
        """Returns the messages of the result."""
        text = statement.encode() + b"\0"
        self.socket.sendall(b"Q" + struct.pack("!I", len(text) + 4) + text)
        return self._result()

    def _result(self) -> bytes:
        ready = b"Z\0\0\0\5I"
        result = bytearray()
        while not result.endswith(ready):
            result += self.read(1) + self.reader.read1(1 << 20)
        return bytes(result)


def postgres_rows(result: bytes) -> int:
    rows = at = 0
    while at < len(result):
        kind, size = struct.unpack_from("!cI", result, at)
        if kind == b"E":
            raise RequestError(result[at + 5 : at + size].decode())
        rows += kind == b"D"
        at += 1 + size
    return rows


class Grpc(Connection):
    """Makes one call at a time over HTTP/2. It decodes no headers, so a call without a response counts as failed."""

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.stream = -1
        self.initial_window = self.connection_window = self.stream_window = DEFAULT_WINDOW
        self.received = bytearray()
        self.ended = False
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self._send(SETTINGS, 0, 0, struct.pack("!HI", INITIAL_WINDOW_SIZE, MAX_WINDOW))
        self._send(WINDOW_UPDATE, 0, 0, struct.pack("!I", MAX_WINDOW - DEFAULT_WINDOW))

    def call(self, method: str, request: bytes) -> list[bytes]:
        self.stream += 2
        self.stream_window, self.received, self.ended = self.initial_window, bytearray(), False
        self._send_headers(method)
        self._send_body(struct.pack("!BI", 0, len(request)) + request)
        while not self.ended:
            self._receive()
        if not self.received:
            raise RequestError(f"{method} failed")
        self._send(WINDOW_UPDATE, 0, 0, struct.pack("!I", len(self.received)))
        responses, at = [], 0
        while at < len(self.received):
            (size,) = struct.unpack_from("!I", self.received, at + 1)
            responses.append(bytes(self.received[at + 5 : at + 5 + size]))
            at += 5 + size
        return responses

    def _send_headers(self, method: str) -> None:
        headers = {":method": "POST", ":scheme": "http", ":path": method, ":authority": HOST}
        headers |= {"content-type": "application/grpc", "te": "trailers"}
        block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items())
        self._send(HEADERS, END_HEADERS, self.stream, block.encode())

    def _send_body(self, body: bytes) -> None:
        at = 0
        while at < len(body) and not self.ended:
            size = min(len(body) - at, MAX_FRAME, self.connection_window, self.stream_window)
            if size <= 0:
                self._receive()
                continue
            self._send(DATA, END_STREAM if at + size == len(body) else 0, self.stream, body[at : at + size])
            self.connection_window -= size
            self.stream_window -= size
            at += size

    def _send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self.socket.sendall(len(payload).to_bytes(3, "big") + struct.pack("!BBI", kind, flags, stream) + payload)

    def _receive(self) -> None:
        size, kind, flags, stream = struct.unpack("!3sBBI", self.read(9))
        payload = self.read(int.from_bytes(size, "big"))
        if kind == GOAWAY:
            raise RequestError(f"the server closed the connection: {payload[8:]!r}")
        if kind == PING and not flags & ACK:
            self._send(PING, ACK, 0, payload)
        elif kind == SETTINGS and not flags & ACK:
            window = dict(struct.iter_unpack("!HI", payload)).get(INITIAL_WINDOW_SIZE, self.initial_window)
            self.stream_window += window - self.initial_window
            self.initial_window = window
            self._send(SETTINGS, ACK, 0, b"")
        elif kind == WINDOW_UPDATE and stream == 0:
            self.connection_window += int.from_bytes(payload, "big")
        elif kind == WINDOW_UPDATE and stream == self.stream:
            self.stream_window += int.from_bytes(payload, "big")
        elif kind in (DATA, HEADERS, RST_STREAM) and stream == self.stream:
            if kind == DATA:
                self.received += payload
            self.ended = kind == RST_STREAM or bool(flags & END_STREAM)
