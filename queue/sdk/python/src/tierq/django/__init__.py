"""TierQ in a Django project. Add "tierq.django" to INSTALLED_APPS for the command `manage.py tierq_worker`.

Any worker in a Django process cleans up database connections around each job, as Django does around each request.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from django.db import transaction

from .. import _check
from .._client import Client
from .._message import MessageOptions

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["enqueue_on_commit"]


def enqueue_on_commit(
    client: Client,
    queue: str,
    kind: str,
    payload: object = None,
    *,
    using: str | None = None,
    **options: Unpack[MessageOptions],
) -> None:
    """Enqueue a job when the transaction of the database `using` commits, or at once outside a transaction.

    The payload is encoded now, so a bad one fails the transaction. If the enqueue fails, the commit stands, and the
    block that has committed raises tierq.Error.
    """
    queue, message = _check.name("queue", queue), client.message(kind, payload, **options)
    transaction.on_commit(partial(client.publish, queue, message), using=using)
