"""The client."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, TypeVar, overload

from . import _check, _wire
from ._connections import Connections
from ._errors import Error
from ._message import Message, MessageOptions
from ._publish import BatchError, Published, Publisher
from ._settings import Path, open_tls, parse_addresses, setting
from ._status import JobStatus, check_id, read_status
from ._throttle import Throttle
from ._token import Token
from ._transport import Transport

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

_T = TypeVar("_T")
_One = Message | bytes | str
_Many = Iterable[Message | bytes]


class Client:
    """A client of one fleet. Threads, event loops and forked children may share it. It connects at the first call.

    An argument that is None is read from the environment, and "" means not set. Any of the four TLS settings turns
    TLS on, and so does an address with https://. A bad setting raises ValueError or TypeError.

    Args:
        addrs: The host:port of each full host (TIERQ_ADDR); by default 127.0.0.1:7188.
        token: The token (TIERQ_TOKEN), or a function that returns it quickly.
        token_file: A file with the token (TIERQ_TOKEN_FILE). The file or function is asked again after a minute, and
            after a refusal.
        tenant: The tenant, for an operator's token (TIERQ_TENANT).
        ca: PEM file of the CA that signed the hosts' certificates (TIERQ_CA); by default the system's roots.
        cert: PEM file of the client certificate (TIERQ_CERT).
        cert_key: PEM file of that certificate's key (TIERQ_CERT_KEY).
        server_name: The name to verify in the hosts' certificates (TIERQ_SERVER_NAME).
        timeout: For how many seconds a request is repeated. Keep it below the queue's dedup window.
    """

    def __init__(
        self,
        addrs: str | Sequence[str] | None = None,
        *,
        token: str | Callable[[], str] | None = None,
        token_file: Path | None = None,
        tenant: str | None = None,
        ca: Path | None = None,
        cert: Path | None = None,
        cert_key: Path | None = None,
        server_name: str | None = None,
        timeout: _check.Duration = 30,
    ) -> None:
        self._timeout = _check.seconds("timeout", timeout, 0.001, _check.DAY)
        addresses = parse_addresses(addrs)
        files = setting(ca, "TIERQ_CA"), setting(cert, "TIERQ_CERT"), setting(cert_key, "TIERQ_CERT_KEY")
        tls = open_tls(addresses, *files, setting(server_name, "TIERQ_SERVER_NAME"))
        hosts = [Connections(address, tls) for address in addresses]
        self._transport = Transport(hosts, Token(token, token_file), setting(tenant, "TIERQ_TENANT"))
        self._throttle = Throttle()
        self._executors: dict[int, ThreadPoolExecutor] = {}  # by process id, since a fork copies no threads

    def enqueue(self, queue: str, kind: str, payload: object = None, **options: Unpack[MessageOptions]) -> Published:
        """Store a job durably, or raise Error. The options are those of Message."""
        return self.publish(queue, Message.job(kind, payload, **options))

    @overload
    def publish(self, queue: str, messages: _One) -> Published: ...
    @overload
    def publish(self, queue: str, messages: _Many) -> list[Published]: ...
    def publish(self, queue: str, messages: _One | _Many) -> Published | list[Published]:
        """Store one message, or a batch of any length, durably.

        A single message raises Error. A batch is not atomic: it raises BatchError, which has each message's result.
        """
        publisher = Publisher(self._transport, self._throttle, _check.name("queue", queue), self._timeout)
        results = publisher.publish(_as_list(messages))
        if isinstance(messages, _One):
            if isinstance(results[0], Error):
                raise results[0]
            return results[0]
        confirmed = [result for result in results if isinstance(result, Published)]
        if len(confirmed) < len(results):
            raise BatchError(results)
        return confirmed

    def get_job(self, id: str) -> JobStatus:
        """Return the state and the failed attempts of the job with this id or idempotency key.

        Raises Error with the code "UNKNOWN_MESSAGE" if the queue has never had the job.
        """
        request = _wire.GetJobRequest(id=check_id(id))
        return read_status(self._transport.call("JobService/GetJob", request, self._timeout, idempotent=True))

    def call(
        self, service: str, method: str, request: Mapping[str, object] | None = None, *, idempotent: bool = False
    ) -> dict[str, Any]:
        """Make any unary call of tierq.v1 in JSON, such as call("QueueService", "CreateQueue", {"name": "mail"}).

        A failure raises Error. A try with an unknown outcome is repeated only if `idempotent` is set.
        """
        rpc = f"{service}/{method}"
        if not re.fullmatch(r"[A-Za-z]{1,80}Service/[A-Z][A-Za-z]{1,80}", rpc):
            raise ValueError(f'service and method: use names such as "QueueService" and "ListQueues", not {rpc!r}')
        response: dict[str, Any] = self._transport.call(rpc, request or {}, self._timeout, idempotent=idempotent)
        return response

    async def enqueue_async(
        self, queue: str, kind: str, payload: object = None, **options: Unpack[MessageOptions]
    ) -> Published:
        """Like enqueue, without blocking the event loop. A cancelled call may still store the job."""
        return await self.publish_async(queue, Message.job(kind, payload, **options))

    @overload
    async def publish_async(self, queue: str, messages: _One) -> Published: ...
    @overload
    async def publish_async(self, queue: str, messages: _Many) -> list[Published]: ...
    async def publish_async(self, queue: str, messages: _One | _Many) -> Published | list[Published]:
        """Like publish, without blocking the event loop. A cancelled call may still store the messages."""
        snapshot = messages if isinstance(messages, _One) else _as_list(messages)
        return await self._in_thread(lambda: self.publish(queue, snapshot))

    async def get_job_async(self, id: str) -> JobStatus:
        """Like get_job, without blocking the event loop."""
        return await self._in_thread(lambda: self.get_job(id))

    async def call_async(
        self, service: str, method: str, request: Mapping[str, object] | None = None, *, idempotent: bool = False
    ) -> dict[str, Any]:
        """Like call, without blocking the event loop."""
        return await self._in_thread(lambda: self.call(service, method, request, idempotent=idempotent))

    async def _in_thread(self, function: Callable[[], _T]) -> _T:
        # In an outage, our calls would fill the loop's default executor, which the application needs for DNS.
        pid = os.getpid()
        executor = self._executors.get(pid) or self._executors.setdefault(pid, ThreadPoolExecutor(32, "tierq-client"))
        return await asyncio.wrap_future(executor.submit(function))

    def close(self) -> None:
        """Free idle connections and threads. The client buffers no messages, and a later call connects again."""
        self._executors.clear()  # An executor's threads end when it is collected.
        self._transport.close_idle()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _as_list(messages: _One | _Many) -> list[Message]:
    if isinstance(messages, Mapping | bytearray) or not isinstance(messages, Message | Iterable):
        raise TypeError(f"messages: use bytes, a Message or a list of them, not {type(messages).__name__}")
    batch: Iterable[_One] = [messages] if isinstance(messages, _One) else messages
    return [message if isinstance(message, Message) else Message(message) for message in batch]
