"""Unary tierq.v1 calls as JSON, and the choice of a host."""

import json
import os
import random
import time
import weakref
from collections.abc import Mapping
from typing import Any

from . import _check, _wire
from ._connections import Connections
from ._errors import Error, refusal
from ._proxy import foreign_error
from ._token import Token

# For this many seconds, a host that gave no response ranks behind a host that responds with errors.
_SILENCE_PENALTY = 5
# The host's deadline comes before ours. A host that waits for a frozen peer then does not look frozen itself.
_HOST_SHARE = 0.8
# A last try with less time would replace a clear error by a timeout with an unknown outcome.
_LEAST_TRY = 0.25
# A full queue refuses only after a commit, so its last try gets a quarter of the call's time, up to this many seconds.
_AMPLE_TRY = 1


class Transport:
    """Sends each call to the host whose last failure is the oldest. Any thread may call it."""

    def __init__(self, hosts: list[Connections], token: Token, tenant: str) -> None:
        self.hosts = hosts
        self._failed_at = dict.fromkeys(hosts, 0.0)
        self._token = token
        self._pid = os.getpid()
        self._headers = {"Content-Type": "application/json", "User-Agent": "tierq-python"}
        if tenant:
            self._headers["Tierq-Tenant"] = _check.name("tenant (TIERQ_TENANT)", tenant)
        for host in hosts:
            weakref.finalize(self, host.close_idle)

    def close_idle(self) -> None:
        for host in self.hosts:
            host.close_idle()

    def choose(self) -> Connections:
        return min(self.hosts, key=self._failed_at.__getitem__)

    def avoid(self, host: Connections, *, silent: bool) -> None:
        self._failed_at[host] = time.monotonic() + (_SILENCE_PENALTY if silent else 0)

    def send(self, rpc: str, request: Mapping[str, object], timeout: float, host: Connections | None = None) -> Any:
        """Try "Service/Method" once, and return its response or raise Error."""
        self._check_fork()
        deadline, headers = time.monotonic() + timeout, self._headers.copy()
        if token := self._token.get(timeout):
            headers["Authorization"] = f"Bearer {token}"
        if (left := deadline - time.monotonic()) <= 0:
            raise Error("DEADLINE_EXCEEDED", "the time ran out before the request was sent")
        headers["Connect-Timeout-Ms"] = str(_check.milliseconds(left * _HOST_SHARE))
        body = json.dumps(request, separators=(",", ":")).encode()
        host = host or self.choose()
        try:
            response = _decode(host, *host.post(f"/tierq.v1.{rpc}", headers, body, deadline))
        except Error as error:
            if error.status == 401:
                error.error_class = "retry" if self._token.refused(error.code) else "fatal"
            if error.retryable:
                self.avoid(host, silent=error.status == 0)
            raise
        self._token.accepted()
        return response

    def send_batch(self, rpc: str, request: Mapping[str, object], items: int, timeout: float) -> Any:
        """Like send, for a response with one result for each item."""
        host = self.choose()
        response = self.send(rpc, request, timeout, host)
        results: list[_wire.Status] = response.get("results", [])
        if len(results) != items:
            self.avoid(host, silent=True)
            raise Error("UNAVAILABLE", f"{host.address} sent {len(results)} results for {items} items", "maybe")
        # A host that is cut off from the others can respond with 200, and refuse each item.
        if any(result.get("code") and refusal(result).error_class in ("retry", "operator") for result in results):
            self.avoid(host, silent=False)
        return response

    def call(self, rpc: str, request: Mapping[str, object], deadline: float, *, idempotent: bool) -> Any:
        """Repeat send while that is safe and may help. `deadline` is a time of time.monotonic."""
        tries, unknown = Tries(self, deadline), False
        try_timeout = tries.left() / 3 if idempotent else tries.left()
        while True:
            try:
                return self.send(rpc, request, min(try_timeout, tries.left()))
            except Error as error:
                tries.explain(error)
                if unknown := unknown or error.effect == "maybe":
                    error.effect = "maybe"
                safe = idempotent or error.effect == "none"
                lasting = error.error_class == "operator" or error.code == "MUTATION_FENCED" or error.status == 404
                if not (safe and error.retryable and tries.pause(error, lasting=lasting)):
                    raise

    def _check_fork(self) -> None:
        if self._pid != os.getpid():
            self.close_idle()  # This closes only the child's descriptors, and sends nothing.
            self._token.after_fork()
            self._pid = os.getpid()


def _decode(host: Connections, status: int, content: bytes) -> dict[str, Any]:
    try:
        response = json.loads(content)
        if status == 200 and isinstance(response, dict):
            return response
        detail: _wire.ErrorDetail = response["details"][0]["debug"]
        error = refusal(detail, status)
        error.retry_after = detail.get("retryAfterMs", 0) / 1000
    except (ValueError, LookupError, TypeError, AttributeError):
        error = foreign_error(host.address, status, content)
    raise error


def backoff(failures: int, error: Error) -> float:
    """Return the pause in seconds before the next try. It grows, and is at least what the host has asked for."""
    asked = min(error.retry_after, 5) * random.uniform(1, 1.25)
    return max(asked, min(0.02 * 2.0 ** min(failures, 6), 1) * random.uniform(0.5, 1))


class Tries:
    """The time limit and the pauses of one call that is repeated."""

    def __init__(self, transport: Transport, deadline: float) -> None:
        self._deadline = deadline
        self._ample = min(max(self.left() / 4, _LEAST_TRY), _AMPLE_TRY)
        self._hosts = len(transport.hosts)
        self._failures = 0
        self._lasting = 0
        self._refusal = ""

    def left(self) -> float:
        return max(self._deadline - time.monotonic(), 0.001)

    def spare(self) -> float:
        """Return how long the next try can wait."""
        return max(self.left() - _LEAST_TRY, 0)

    def explain(self, error: Error) -> None:
        """Take the error of each try. A timeout or a broken connection gets the last refusal added to its text."""
        if error.status and error.code not in ("DEADLINE_EXCEEDED", "QUORUM_LOST"):
            self._refusal = f"{error.code}: {error.text}"
        elif self._refusal:
            error.text += f"; the last answer was: {self._refusal}"
            error.args = error.code, error.text

    def pause(self, error: Error, *, lasting: bool = False) -> bool:
        """Wait for the next try, or return False. A lasting error is worth only one try at each host."""
        self._failures += 1
        self._lasting = self._lasting + 1 if lasting or error.code == "TLS_FAILED" else 0
        pause = backoff(self._failures, error)
        spare = self.left() - self._ample if error.code == "QUEUE_FULL" else self.spare()
        if self._lasting >= self._hosts or pause >= spare:
            return False
        time.sleep(pause)
        return True
