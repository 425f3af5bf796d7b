"""HTTP/1.1 connections to one host. http.client follows no redirect, and uses no proxy of the environment."""

import socket
import ssl
import time
from collections import deque
from contextlib import suppress
from http.client import HTTPConnection, HTTPException

from ._errors import Error
from ._settings import Address, Tls
from ._socket import Exchange, connect, time_left

_CONNECT_TIMEOUT = 3
_MAX_IDLE_TIME = 30
_MAX_IDLE = 64
_MAX_RESPONSE_BYTES = 64 << 20


class Connections:
    """Gives each call a connection of its own. It holds no lock, so a process may fork at any time."""

    def __init__(self, address: Address, tls: Tls | None) -> None:
        self.address = address
        self._tls = tls
        self._idle: deque[tuple[socket.socket, float]] = deque()

    def post(self, path: str, headers: dict[str, str], body: bytes, deadline: float) -> tuple[int, bytes]:
        """Return the response's status and body, or raise Error. `deadline` is a time of time.monotonic."""
        sock = self._reuse() or self._connect(deadline)
        connection, reusable = HTTPConnection(self.address.host, self.address.port), False
        connection.sock = Exchange(sock, deadline)
        try:
            with suppress(ConnectionError, ssl.SSLEOFError):  # A host may refuse a request before it has read it all.
                connection.request("POST", path, body, headers)
            with connection.getresponse() as response:
                content = response.read(_MAX_RESPONSE_BYTES)
                reusable = response.isclosed() and not response.will_close
                return response.status, content
        except (OSError, HTTPException) as error:
            self.close_idle()  # They probably lead to the same host, and each would take a timeout of its own.
            if isinstance(error, ssl.SSLError) and any(word in str(error) for word in ("CERTIFICATE", "UNKNOWN_CA")):
                raise self._tls_error(error, "check cert and cert_key (TIERQ_CERT, TIERQ_CERT_KEY)") from error
            raise Error("UNAVAILABLE", f"no response from {self.address}: {error!r:.200}", "maybe") from error
        finally:
            if reusable and len(self._idle) < _MAX_IDLE:
                self._idle.append((sock, time.monotonic()))
            else:
                sock.close()

    def close_idle(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop()[0].close()

    def _reuse(self) -> socket.socket | None:
        with suppress(IndexError):
            while True:
                sock, since = self._idle.pop()
                if time.monotonic() - since < _MAX_IDLE_TIME and _is_open(sock):
                    return sock
                sock.close()
        return None

    def _connect(self, deadline: float) -> socket.socket:
        try:
            context = self._tls.context() if self._tls else None
        except ValueError as error:
            raise Error("TLS_FAILED", str(error), "none", "operator") from None
        sock = None
        try:
            sock = connect(self.address.host, self.address.port, deadline, _CONNECT_TIMEOUT)
            if context and self._tls:
                sock.settimeout(min(time_left(deadline), _CONNECT_TIMEOUT))
                sock = context.wrap_socket(sock, server_hostname=self._tls.server_name or self.address.host)
        except OSError as error:
            if sock:
                sock.close()
            if isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL:
                advice = "check ca (TIERQ_CA), server_name (TIERQ_SERVER_NAME), and that the host uses TLS"
                raise self._tls_error(error, advice) from error
            raise Error("UNAVAILABLE", f"cannot connect to {self.address}: {error}") from error
        return sock

    def _tls_error(self, error: ssl.SSLError, advice: str) -> Error:
        return Error("TLS_FAILED", f"{self.address}: {error}: {advice}", "none", "operator")


def _is_open(sock: socket.socket) -> bool:
    """An idle connection has nothing to read, unless the host has closed it."""
    try:
        sock.settimeout(0)
        sock.recv(1)
    except OSError as error:
        return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
    return False
