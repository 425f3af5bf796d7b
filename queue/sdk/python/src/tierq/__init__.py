"""Producer and worker for TierQ. A job is a message whose header "kind" selects a handler, and whose body is JSON."""

from ._client import Client
from ._errors import Error, StuckError
from ._job import Cancelled, Hold, Job, Reject, Release, Retry
from ._message import Message, MessageOptions
from ._publish import BatchError, Published
from ._status import Attempt, AttemptOutcome, JobInGroup, JobState, JobStatus, StoredMessage
from ._worker import Worker

__all__ = [
    "Attempt",
    "AttemptOutcome",
    "BatchError",
    "Cancelled",
    "Client",
    "Error",
    "Hold",
    "Job",
    "JobInGroup",
    "JobState",
    "JobStatus",
    "Message",
    "MessageOptions",
    "Published",
    "Reject",
    "Release",
    "Retry",
    "StoredMessage",
    "StuckError",
    "Worker",
]
