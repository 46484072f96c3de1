"""A proxy between a job and its brokers, which observes responses and delays the end of a transaction."""

import select
import socket
import struct
from collections import Counter
from concurrent.futures import Future
from contextlib import suppress
from enum import IntEnum
from threading import Event, Thread

from engines import TIMEOUT_SECONDS
from kafka_cluster import PORTS

# Distances from a broker's port, as `.ci/kafka --help` lists them.
LISTENER_OFFSET = 4
PROXY_OFFSET = 5
PROXIES = ",".join(f"127.0.0.1:{port + PROXY_OFFSET}" for port in PORTS.values())


class Api(IntEnum):
    PRODUCE = 0
    FETCH = 1
    OFFSET_COMMIT = 8
    END_TXN = 26


# From these versions on, headers and bodies end with tagged fields: one byte if there are none.
FIRST_FLEXIBLE_VERSION = {Api.PRODUCE: 9, Api.FETCH: 12, Api.OFFSET_COMMIT: 8, Api.END_TXN: 3}


def read_bytes(link: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        chunk = link.recv(count - len(data))
        if not chunk:
            raise ConnectionResetError
        data += chunk
    return data


def read_frame(link: socket.socket) -> bytes:
    return read_bytes(link, int.from_bytes(read_bytes(link, 4), "big"))


def write_frame(link: socket.socket, frame: bytes) -> None:
    link.sendall(struct.pack(">i", len(frame)) + frame)


class HeldRequest:
    """An EndTxn request that stays in the proxy until the test delivers it, even if its client is gone."""

    def __init__(self) -> None:
        self.client: Future[socket.socket] = Future()
        self.released = Event()
        self.error_code: Future[int] = Future()

    def await_arrival(self) -> None:
        self.client.result(TIMEOUT_SECONDS)

    def disconnect_client(self) -> None:
        self.client.result(TIMEOUT_SECONDS).shutdown(socket.SHUT_RDWR)

    def deliver(self) -> int:
        """Returns the error code of the broker's response."""
        self.await_arrival()
        self.released.set()
        return self.error_code.result(TIMEOUT_SECONDS)


class Proxy:
    def __init__(self) -> None:
        self.throttled_ms: Counter[Api] = Counter()
        # The broker that last accepted a commit, by transactional id or consumer group.
        self.coordinators: dict[str, int] = {}
        self.holds: dict[str, HeldRequest] = {}
        self.listeners: list[socket.socket] = []

        for broker, port in PORTS.items():
            listener = socket.create_server(("127.0.0.1", port + PROXY_OFFSET))
            self.listeners.append(listener)
            Thread(target=self.accept_clients, args=(listener, broker), daemon=True).start()

    def close(self) -> None:
        for listener in self.listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def hold_next_end(self, transactional_id: str) -> HeldRequest:
        held = HeldRequest()
        self.holds[transactional_id] = held
        return held

    def accept_clients(self, listener: socket.socket, broker: int) -> None:
        with suppress(OSError):
            while True:
                client, _ = listener.accept()
                Thread(target=self.serve_client, args=(client, broker), daemon=True).start()

    def serve_client(self, client: socket.socket, broker: int) -> None:
        address = ("127.0.0.1", PORTS[broker] + LISTENER_OFFSET)
        with suppress(OSError), client, socket.create_connection(address) as server:
            # A broker serves one request of a connection at a time. Between requests, it can only disconnect.
            while server not in select.select([client, server], [], [])[0]:
                self.forward_request(client, server, broker)

    def forward_request(self, client: socket.socket, server: socket.socket, broker: int) -> None:
        request = Request(read_frame(client))
        held = self.holds.pop(request.first_string(), None) if request.api == Api.END_TXN else None
        if held:
            held.client.set_result(client)
            held.released.wait()

        write_frame(server, request.frame)
        response = read_frame(server)

        if request.api in (Api.PRODUCE, Api.FETCH):
            self.throttled_ms[Api(request.api)] += request.throttle_time(response)
        elif request.api in (Api.END_TXN, Api.OFFSET_COMMIT) and request.error_code(response) == 0:
            self.coordinators[request.first_string()] = broker
        if held:
            held.error_code.set_result(request.error_code(response))
        write_frame(client, response)


class Request:
    """Reads single fields of a request and its response. Assumes short names and no tagged fields."""

    def __init__(self, frame: bytes) -> None:
        self.frame = frame
        self.api, version, _, client_id_bytes = struct.unpack_from(">hhih", frame)
        self.tag_bytes = 1 if version >= FIRST_FLEXIBLE_VERSION.get(self.api, 0) else 0
        self.body = frame[10 + client_id_bytes + self.tag_bytes :]

    def first_string(self) -> str:
        if self.tag_bytes:
            return self.body[1 : self.body[0]].decode()
        return self.body[2 : 2 + self.body[1]].decode()

    def throttle_time(self, response: bytes) -> int:
        # It is the last field for Produce. In other responses, it follows the correlation id.
        start = len(response) - self.tag_bytes - 4 if self.api == Api.PRODUCE else 4 + self.tag_bytes
        return int.from_bytes(response[start : start + 4], "big")

    def error_code(self, response: bytes) -> int:
        # For EndTxn, it follows the throttle time. OffsetCommit ends with that of its last partition, three levels deep.
        start = 8 + self.tag_bytes if self.api == Api.END_TXN else len(response) - 3 * self.tag_bytes - 2
        return int.from_bytes(response[start : start + 2], "big", signed=True)
