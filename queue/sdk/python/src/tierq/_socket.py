"""A socket whose operations all end by one deadline. A socket's own timeout begins again with each read or write."""

import io
import socket
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeout
from contextlib import suppress
from typing import Any

# Setting a timeout is a system call, so the socket keeps one that is at most this much too long.
_SLACK = 0.05


def time_left(deadline: float) -> float:
    if (left := deadline - time.monotonic()) <= 0:
        raise TimeoutError("timed out")
    return left


def connect(host: str, port: int, deadline: float, each: float) -> socket.socket:
    """Try each address of the host, with its share of the time but at most `each` seconds. Raise OSError."""
    addresses = _resolve(host, port, deadline)
    failure = OSError("the name has no address")
    for tried, (family, kind, protocol, _, address) in enumerate(addresses):
        try:
            sock = socket.socket(family, kind, protocol)
        except OSError as error:
            failure = error
            continue
        try:
            sock.settimeout(min(time_left(deadline) / (len(addresses) - tried), each))
            sock.connect(address)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        except OSError as error:
            sock.close()
            failure = error
        else:
            return sock
    raise failure


def _resolve(host: str, port: int, deadline: float) -> Sequence[Any]:
    """The resolver has no timeout, so a name is looked up in a thread."""
    for family in (socket.AF_INET, socket.AF_INET6):
        with suppress(OSError):
            socket.inet_pton(family, host)
            return [(family, socket.SOCK_STREAM, 0, "", (host, port))]
    found: Future[Sequence[Any]] = Future()

    def look_up() -> None:
        try:
            found.set_result(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
        except Exception as error:
            found.set_exception(error)

    try:
        threading.Thread(target=look_up, name="tierq-dns", daemon=True).start()
    except RuntimeError:  # Python starts no thread while it exits.
        look_up()
    try:
        return found.result(time_left(deadline))
    except FutureTimeout:
        raise TimeoutError("the lookup of the name has timed out") from None


class Exchange(io.RawIOBase):
    """The socket of one request, as http.client needs it. Closing an Exchange leaves the socket open."""

    def __init__(self, sock: socket.socket, deadline: float) -> None:
        self._sock = sock
        self._deadline = deadline
        self._set_at = -_SLACK

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            self._set_timeout()
            rest = rest[self._sock.send(rest) :]

    def makefile(self, _: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._set_timeout()
        return self._sock.recv_into(buffer)

    def close(self) -> None:
        """Do nothing, because http.client may close its socket before it has read the response."""

    def _set_timeout(self) -> None:
        if (now := time.monotonic()) - self._set_at >= _SLACK:
            self._sock.settimeout(time_left(self._deadline))
            self._set_at = now
