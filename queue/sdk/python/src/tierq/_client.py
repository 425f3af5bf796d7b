"""The client."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast, overload

from . import _check, _spec, _wire
from ._async_calls import AsyncCalls
from ._connections import Connections
from ._declare import Declaration, Declarations
from ._errors import Error
from ._message import Message, MessageOptions
from ._middleware import Enqueue, EnqueueMiddleware, Layer, as_layer, is_async
from ._payload import Decoder, Encoder
from ._producer import Producer, confirmed, unsent
from ._publish import Published
from ._settings import Path, open_tls, parse_addresses, setting
from ._spec import GroupSpec, QueueSpec, ScheduleSpec
from ._status import JobStatus, check_id, read_status
from ._token import Token
from ._transport import Transport

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

_One = Message | bytes | str
_Many = Iterable[Message | bytes]
_M = TypeVar("_M", bound=EnqueueMiddleware)
CancelOutcome = Literal["cancelled", "running", "finished"]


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
        encoder: Converts each value of a payload that JSON lacks, like `default` of json.dumps.
        decoder: Converts each JSON object of a payload for the client's workers, like `object_hook` of json.loads.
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
        encoder: Encoder | None = None,
        decoder: Decoder | None = None,
    ) -> None:
        self._encoder = _check.optional_function("encoder", encoder, "a value")
        self._decoder = _check.optional_function("decoder", decoder, "a dict")
        self._timeout = _check.seconds("timeout", timeout, 0.001, _check.DAY)
        addresses = parse_addresses(addrs)
        files = setting(ca, "TIERQ_CA"), setting(cert, "TIERQ_CERT"), setting(cert_key, "TIERQ_CERT_KEY")
        tls = open_tls(addresses, *files, setting(server_name, "TIERQ_SERVER_NAME"))
        hosts = [Connections(address, tls) for address in addresses]
        self._transport = Transport(hosts, Token(token, token_file), setting(tenant, "TIERQ_TENANT"))
        self._declarations = Declarations()
        self._producer = Producer(self._transport, self._declarations, self._timeout)
        self._async_calls = AsyncCalls(self._timeout)
        self._job_middleware: list[Layer] = []  # for all workers of the client

    def use(self, middleware: _M) -> _M:
        """Add middleware around each enqueue and publish. The first is the outermost. This is also a decorator.

        Middleware is a generator function that takes an Enqueue and yields once, or a function that returns a context
        manager. It runs in the caller's thread or task. It can refuse a call by raising, but cannot hide a failure.
        """
        if is_async(layer := as_layer(middleware, "the enqueue")):
            raise TypeError("middleware: use a plain generator function, which also wraps the async calls")
        self._producer.middleware.append(layer)
        return middleware

    def message(self, kind: str, payload: object = None, **options: Unpack[MessageOptions]) -> Message:
        """Return a job as a message, for a batch. This is Message.job with the client's encoder."""
        return Message.job(kind, payload, encoder=self._encoder, **options)

    def enqueue(self, queue: str, kind: str, payload: object = None, **options: Unpack[MessageOptions]) -> Published:
        """Store a job durably, or raise Error. The options are those of Message."""
        return self.publish(queue, self.message(kind, payload, **options))

    @overload
    def publish(self, queue: str, messages: _One) -> Published: ...
    @overload
    def publish(self, queue: str, messages: _Many) -> list[Published]: ...
    def publish(self, queue: str, messages: _One | _Many) -> Published | list[Published]:
        """Store one message, or a batch of any length, durably.

        A single message raises Error. A batch is not atomic: it raises BatchError, which has each message's result.
        """
        enqueue = Enqueue(_check.name("queue", queue), _as_list(messages))
        with self._producer.around(enqueue):
            enqueue.results = self._producer.store(enqueue, time.monotonic())
            return confirmed(enqueue.results, isinstance(messages, _One))

    def get_job(self, id: str) -> JobStatus:
        """Return the state and the failed attempts of the job with this id or idempotency key.

        Raises Error with the code "UNKNOWN_MESSAGE" if the queue has never had the job.
        """
        return self._get_job(id, time.monotonic())

    def cancel_job(self, id: str, *, interrupt: bool = False) -> CancelOutcome:
        """Remove the job with this id or idempotency key from all groups, and return "cancelled".

        A job that a handler is running is left alone, and the result is "running". With `interrupt`, that job is
        removed too, and its handler is cancelled when its lease is next extended. The result is "finished" if the job
        had ended already, perhaps by an earlier try of this call.
        """
        return self._cancel_job(id, interrupt, time.monotonic())

    def ensure_queue(self, name: str, *, lazy: bool = False, **spec: Unpack[QueueSpec]) -> None:
        """Create the queue, or change the options that are named. Any number of processes may call this at each start.

        If nothing differs, the call only reads. With `lazy`, it only records the declaration. The client applies its
        lazy declarations when one of its workers starts, and when an enqueue does not find a declared queue.
        """
        request = _spec.fill({"name": _check.name("name", name)}, _spec.QUEUE, spec)
        self._declare(Declaration("EnsureQueue", name, name, request), lazy)

    def ensure_group(self, queue: str, name: str, *, lazy: bool = False, **spec: Unpack[GroupSpec]) -> None:
        """Like ensure_queue, for a group. A group that exists keeps its position, and its filter is only widened."""
        name = _check.group(name)
        request = _spec.fill({"queue": _check.name("queue", queue), "name": name}, _spec.GROUP, spec)
        self._declare(Declaration("EnsureGroup", queue, name, request), lazy)

    def ensure_schedule(
        self,
        queue: str,
        name: str,
        kind: str,
        payload: object = None,
        *,
        lazy: bool = False,
        **spec: Unpack[ScheduleSpec],
    ) -> None:
        """Like ensure_queue, for a schedule that enqueues a job. It replaces all options, and keeps only a pause."""
        job = self.message(kind, payload, headers=spec.pop("headers", None))._fields
        if bool(spec.get("cron")) == bool(spec.get("every")):
            raise ValueError('cron and every: set exactly one, such as cron="30 2 * * *" or every=60')
        request = {"queue": _check.name("queue", queue), "name": _check.name("name", name), "spec": job}
        self._declare(Declaration("EnsureSchedule", queue, name, _spec.fill(request, _spec.SCHEDULE, spec)), lazy)

    def call(
        self, service: str, method: str, request: Mapping[str, object] | None = None, *, idempotent: bool = False
    ) -> dict[str, Any]:
        """Make any unary call of tierq.v1 in JSON, such as call("QueueService", "CreateQueue", {"name": "mail"}).

        A failure raises Error. A try with an unknown outcome is repeated only if `idempotent` is set.
        """
        return self._call(_rpc(service, method), request or {}, time.monotonic(), idempotent)

    async def enqueue_async(
        self, queue: str, kind: str, payload: object = None, **options: Unpack[MessageOptions]
    ) -> Published:
        """Like enqueue, without blocking the event loop. A cancelled call may still store the job."""
        return await self.publish_async(queue, self.message(kind, payload, **options))

    @overload
    async def publish_async(self, queue: str, messages: _One) -> Published: ...
    @overload
    async def publish_async(self, queue: str, messages: _Many) -> list[Published]: ...
    async def publish_async(self, queue: str, messages: _One | _Many) -> Published | list[Published]:
        """Like publish, without blocking the event loop. A cancelled call may still store the messages."""
        enqueue = Enqueue(_check.name("queue", queue), _as_list(messages))
        with self._producer.around(enqueue):
            try:
                enqueue.results = await self._async_calls.run(partial(self._producer.store, enqueue))
            except Error as error:
                enqueue.results = unsent(enqueue.messages, error)
            return confirmed(enqueue.results, isinstance(messages, _One))

    async def get_job_async(self, id: str) -> JobStatus:
        """Like get_job, without blocking the event loop."""
        return await self._async_calls.run(partial(self._get_job, id))

    async def cancel_job_async(self, id: str, *, interrupt: bool = False) -> CancelOutcome:
        """Like cancel_job, without blocking the event loop."""
        return await self._async_calls.run(partial(self._cancel_job, id, interrupt))

    async def call_async(
        self, service: str, method: str, request: Mapping[str, object] | None = None, *, idempotent: bool = False
    ) -> dict[str, Any]:
        """Like call, without blocking the event loop."""
        call = partial(self._call, _rpc(service, method), request or {}, idempotent=idempotent)
        return await self._async_calls.run(call)

    def close(self) -> None:
        """Free idle connections and threads. The client buffers no messages, and a later call connects again."""
        self._async_calls.close()
        self._transport.close_idle()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    # In the methods below, `began` is the time of time.monotonic from which the timeout counts.

    def _call(self, rpc: str, request: Mapping[str, object], began: float, idempotent: bool = True) -> dict[str, Any]:
        if self._producer.recorder:
            raise RuntimeError(f"tierq.testing.record has no fleet for {rpc}: replace this call with a mock")
        response: dict[str, Any] = self._transport.call(rpc, request, began + self._timeout, idempotent=idempotent)
        return response

    def _get_job(self, id: str, began: float) -> JobStatus:
        response = self._call("JobService/GetJob", _wire.GetJobRequest(id=check_id(id)), began)
        return read_status(cast(_wire.GetJobResponse, response))

    def _cancel_job(self, id: str, interrupt: bool, began: float) -> CancelOutcome:
        request = _wire.CancelJobRequest(id=check_id(id), interrupt=_check.flag("interrupt", interrupt))
        outcome = self._call("JobService/CancelJob", request, began)["outcome"]
        return cast(CancelOutcome, outcome.rpartition("_")[2].lower())

    def _declare(self, declaration: Declaration, lazy: bool) -> None:
        if _check.flag("lazy", lazy):
            self._declarations.add(declaration)
        elif not self._producer.recorder:
            declaration.apply(partial(self._call, began=time.monotonic()))


def _rpc(service: str, method: str) -> str:
    rpc = f"{service}/{method}"
    if not re.fullmatch(r"[A-Za-z]{1,80}Service/[A-Z][A-Za-z]{1,80}", rpc):
        raise ValueError(f'service and method: use names such as "QueueService" and "ListQueues", not {rpc!r}')
    return rpc


def _as_list(messages: _One | _Many) -> list[Message]:
    if isinstance(messages, Mapping | bytearray) or not isinstance(messages, Message | Iterable):
        raise TypeError(f"messages: use bytes, a Message or a list of them, not {type(messages).__name__}")
    batch: Iterable[_One] = [messages] if isinstance(messages, _One) else messages
    return [message if isinstance(message, Message) else Message(message) for message in batch]
