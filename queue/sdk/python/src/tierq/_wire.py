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
    lastFailure: str
    maxInFlightPerKey: int


class ReceiveResponse(TypedDict, total=False):
    messages: list[Message]
    warning: str


class AckRequest(TypedDict, total=False):
    queue: str
    group: str
    receipts: list[str]
    forward: bool
    acrossHomes: bool


class NackRequest(AckRequest, total=False):
    delayMs: int
    reason: str


class ReleaseRequest(AckRequest, total=False):
    delayMs: int
    hold: str
    leaving: str


class RejectRequest(AckRequest, total=False):
    reason: str


class ExtendRequest(AckRequest, total=False):
    leaseMs: int


class SettleResult(Status, total=False):
    warning: str
    leaseMs: str


class SettleResponse(TypedDict):
    results: list[SettleResult]
