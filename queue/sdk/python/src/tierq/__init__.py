"""Producer and worker for TierQ. A job is a message whose header "kind" selects a handler, and whose body is JSON."""

from ._client import CancelOutcome, Client
from ._errors import Error, StuckError
from ._job import Cancelled, Hold, Job, Reject, Release, Retry
from ._message import Message, MessageOptions
from ._middleware import Enqueue
from ._outcome import JobOutcome, outcome_of
from ._publish import BatchError, Published
from ._spec import GroupSpec, QueueSpec, Rate, ScheduleSpec
from ._status import Attempt, AttemptOutcome, JobInGroup, JobState, JobStatus, StoredMessage
from ._worker import Worker

__all__ = [
    "Attempt",
    "AttemptOutcome",
    "BatchError",
    "CancelOutcome",
    "Cancelled",
    "Client",
    "Enqueue",
    "Error",
    "GroupSpec",
    "Hold",
    "Job",
    "JobInGroup",
    "JobOutcome",
    "JobState",
    "JobStatus",
    "Message",
    "MessageOptions",
    "Published",
    "QueueSpec",
    "Rate",
    "Reject",
    "Release",
    "Retry",
    "ScheduleSpec",
    "StoredMessage",
    "StuckError",
    "Worker",
    "outcome_of",
]
