"""Keeps a job from sharing a framework's state with the worker's caller, or with another job.

A job starts with a copy of the caller's context variables, and threads are reused. The layers here replace the mutable
state that libraries keep in those places. A layer is used only if the application has imported its library.
This module has no import statement for such a library, so a type checker needs none of them to read the package.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module

from ._job import Job
from ._middleware import Layer


def detect(has_app_context: bool) -> list[Layer]:
    """Return the layers for the caller's context. `has_app_context` says that the worker has its layer for Flask."""
    layers: list[Layer] = []
    if hasattr(sys.modules.get("sentry_sdk"), "isolation_scope"):
        layers.append(_sentry_scope)
    if "opentelemetry.trace" in sys.modules:
        layers.append(_no_current_span)
    if "django.db" in sys.modules and sys.modules["django.conf"].settings.configured:
        layers.append(import_module("tierq.django._connections").Connections)
    if not has_app_context and "flask" in sys.modules and sys.modules["flask"].has_app_context():
        layers.append(import_module("tierq.flask")._like_the_current_context())
    return layers


@contextmanager
def _sentry_scope(job: Job) -> Iterator[None]:
    sentry_sdk = sys.modules["sentry_sdk"]
    with sentry_sdk.isolation_scope() as scope:
        scope.clear_breadcrumbs()
        scope.set_new_propagation_context()
        current = sentry_sdk.Scope.get_current_scope()
        scope.span = current.span = None
        current.set_transaction_name(job.kind, source="task")
        for name, value in (("job", job.id), ("queue", job.queue), ("group", job.group), ("kind", job.kind)):
            scope.set_tag(f"tierq.{name}", value)
        scope.set_tag("tierq.attempt", job.attempt)
        yield


@contextmanager
def _no_current_span(_: Job) -> Iterator[None]:
    context, trace = sys.modules["opentelemetry.context"], sys.modules["opentelemetry.trace"]
    token = context.attach(trace.set_span_in_context(trace.INVALID_SPAN))
    try:
        yield
    finally:
        context.detach(token)
