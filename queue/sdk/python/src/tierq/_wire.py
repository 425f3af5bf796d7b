"""The fields of tierq.v1 that the package uses, in JSON. A test compares them with the .proto files.

A host omits zero values, and sends 64-bit numbers as strings. Bytes are in base64.
"""

from typing import TypedDict

# The fields that ErrorDetail, PublishResult and SettleResult share.
Status = TypedDict("Status", {"code": int, "name": str, "text": str, "effect": str, "class": str}, total=False)


class ErrorDetail(Status, total=False):
    retryAfterMs: int


class Header(TypedDict, total=False):
    name: str
    value: str


class OutMessage(TypedDict, total=False):
    body: str
    headers: list[Header]
    key: str
    dedupId: str
    delayMs: int
    dueUnixMs: int
    ttlMs: int
    priority: int


class PublishRequest(TypedDict):
    queue: str
    messages: list[OutMessage]
    atomic: bool


class PublishResult(Status, total=False):
    partition: int
    address: str
    duplicate: bool


class PublishResponse(TypedDict):
    results: list[PublishResult]


class LocateQueueRequest(TypedDict):
    name: str


class LocateQueueResponse(TypedDict, total=False):
    ordering: str
    partitions: list[object]


class ReceiveRequest(TypedDict, total=False):
    queue: str
    group: str
    consumer: str
    maxMessages: int
    waitMs: int
    leaseMs: int
    forward: bool
    onePerKey: bool


class Message(TypedDict, total=False):
    partition: int
    address: str
    receipt: str
    body: str
    headers: list[Header]
    key: str
    attempt: int
    priority: int
    publishedUnixMs: str
    leaseMs: str
    round: int
    lastFailure: str
    maxInFlightPerKey: int
    idempotencyKey: str


class ReceiveResponse(TypedDict, total=False):
    messages: list[Message]
    warning: str
    maxAttempts: int


# The fields that all calls about receipts share.
class Receipts(TypedDict, total=False):
    queue: str
    group: str
    receipts: list[str]
    forward: bool
    acrossHomes: bool


class AckRequest(Receipts, total=False):
    late: bool


class RejectRequest(Receipts, total=False):
    reason: str
    detail: str
    worker: str


class NackRequest(RejectRequest, total=False):
    delayMs: int


class ReleaseRequest(Receipts, total=False):
    delayMs: int
    hold: str
    leaving: str
    unsent: bool
    reason: str
    giveUpAfterMs: int
    worker: str


class ExtendRequest(Receipts, total=False):
    leaseMs: int


class SettleResult(Status, total=False):
    warning: str
    leaseMs: str


class SettleResponse(TypedDict):
    results: list[SettleResult]


class GetJobRequest(TypedDict):
    id: str


class BrowsedMessage(TypedDict, total=False):
    body: str
    headers: list[Header]
    key: str
    priority: int
    publishedUnixMs: str
    visibleUnixMs: str
    expiresUnixMs: str


class JobInGroup(TypedDict, total=False):
    group: str
    state: str
    attempts: int
    reason: str
    notBeforeUnixMs: str
    consumer: str
    movedTo: str
    suspect: bool
    unhandledSinceUnixMs: str


class Attempt(TypedDict, total=False):
    attempt: int
    outcome: str
    startedUnixMs: str
    durationMs: str
    consumer: str
    reason: str
    detail: str
    queue: str
    group: str


class Job(TypedDict, total=False):
    id: str
    queue: str
    partition: int
    address: str
    state: str
    idempotencyKey: str
    message: BrowsedMessage
    groups: list[JobInGroup]
    history: list[Attempt]
    historyOmitted: int
    movedTo: list[str]
    movesForgotten: bool


class GetJobResponse(TypedDict, total=False):
    job: Job
    current: list[Job]


class CancelJobRequest(TypedDict):
    id: str
    interrupt: bool


class CancelJobResponse(TypedDict, total=False):
    outcome: str
