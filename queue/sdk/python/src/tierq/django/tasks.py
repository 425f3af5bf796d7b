"""A backend for django.tasks, which Django has from 6.0 on.

A task is a job whose kind is the task's module path, and whose payload is {"args": [...], "kwargs": {...}}.
"""

import bisect
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from inspect import iscoroutinefunction
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import Task, TaskContext, TaskError, TaskResult, TaskResultStatus
from django.tasks.exceptions import InvalidTask
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

from .. import _check
from .._client import Client
from .._failure import detail_of
from .._job import Job
from .._outcome import outcome_of, worker_name
from .._worker import Worker

__all__ = ["Backend"]

_OPTIONS = "CLIENT", "QUEUE", "GROUP", "WORKER", "MIDDLEWARE"
# The lowest of Django's priorities for each of TierQ's priorities 1 to 9. Django's default of 0 becomes 4.
_PRIORITIES = -49, -9, -1, 0, 1, 2, 10, 50, 100
# Django creates a backend for each thread and each async request, so what they share is kept here, by alias.
_clients: dict[str, Client] = {}
_tasks: dict[str, dict[str, Task]] = {}


class Backend(BaseTaskBackend):
    """Stores each task in the queue of its queue_name, which is created when it is first needed.

    OPTIONS may have:
        CLIENT: The dotted path of a tierq.Client; by default one that reads the environment.
        QUEUE: The arguments of Client.ensure_queue, for each queue.
        GROUP: The arguments of Client.ensure_group, for each queue.
        WORKER: The arguments of tierq.Worker.
        MIDDLEWARE: The dotted paths of middleware for each job.
    """

    supports_defer = True
    supports_async_task = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        if unknown := [name for name in self.options if name not in _OPTIONS]:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]: {unknown[0]!r} is no option: use {', '.join(_OPTIONS)}")
        if not self.queues:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]: QUEUES is empty: name each queue")
        self._declared = False

    @property
    def client(self) -> Client:
        """The backend's client, for tierq.testing.record or for instrumentation."""
        if path := self.options.get("CLIENT"):
            client: Client = import_string(path)
        else:
            client = _clients.get(self.alias) or _clients.setdefault(self.alias, Client())
        if not self._declared:
            group = self.options.get("WORKER", {}).get("group", "")
            for queue in sorted(self.queues):
                client.ensure_queue(queue, lazy=True, **self.options.get("QUEUE", {}))
                client.ensure_group(queue, group, lazy=True, **self.options.get("GROUP", {}))
            self._declared = True
        return client

    def validate_task(self, task: Task) -> None:
        """Django calls this for each new task, so the worker runs only functions that the project has declared."""
        super().validate_task(task)
        try:
            _check.kind(task.module_path)
        except ValueError as error:
            raise InvalidTask(f"the path of {task.module_path} is too long: {error}") from None
        _tasks.setdefault(self.alias, {}).setdefault(task.module_path, task)

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        self.validate_task(task)
        payload = {"args": normalize_json(args), "kwargs": normalize_json(kwargs)}
        due = task.run_after and task.run_after.astimezone()  # A project without USE_TZ has naive local times.
        priority = bisect.bisect_right(_PRIORITIES, task.priority)
        stored = self.client.enqueue(task.queue_name, task.module_path, payload, due=due, priority=priority)
        result = self._result(task, stored.id, payload, status=TaskResultStatus.READY, enqueued_at=timezone.now())
        task_enqueued.send(type(self), task_result=result)
        return result

    def worker(self, queue: str, **options: Any) -> Worker:
        """Return a worker for the tasks that have been imported. `options` override those of WORKER."""
        worker = Worker(self.client, queue, **self.options.get("WORKER", {}) | options)
        for path in self.options.get("MIDDLEWARE", ()):
            worker.use(import_string(path))
        for kind, task in _tasks.get(self.alias, {}).items():
            run = self._run_async if iscoroutinefunction(task.func) else self._run
            worker.kind(kind, validator=_validate)(partial(run, task))
        return worker

    def _result(self, task: Task, id: str, payload: dict[str, Any], **fields: Any) -> TaskResult:
        fields = {"started_at": None, "last_attempted_at": None, "worker_ids": []} | fields
        return TaskResult(task=task, id=id, backend=self.alias, finished_at=None, errors=[], **payload, **fields)

    def _run(self, task: Task, job: Job) -> None:
        result = self._started(task, job)
        task_started.send(type(self), task_result=result)
        try:
            _call(result)
        except BaseException as error:
            if _is_final(job, error):
                task_finished.send_robust(type(self), task_result=_finished(result, error))
            raise
        task_finished.send_robust(type(self), task_result=_finished(result, None))

    async def _run_async(self, task: Task, job: Job) -> None:
        result = self._started(task, job)
        await task_started.asend(type(self), task_result=result)
        try:
            await _call(result)
        except BaseException as error:
            if _is_final(job, error):
                await task_finished.asend_robust(type(self), task_result=_finished(result, error))
            raise
        await task_finished.asend_robust(type(self), task_result=_finished(result, None))

    def _started(self, task: Task, job: Job) -> TaskResult:
        # Django takes the number of the attempt from the length of worker_ids.
        now, workers = timezone.now(), [""] * (job.attempt - 1) + [worker_name()]
        times = {"enqueued_at": job.published_at, "started_at": now, "last_attempted_at": now}
        return self._result(task, job.id, job.payload, status=TaskResultStatus.RUNNING, worker_ids=workers, **times)


def _call(result: TaskResult) -> Any:
    context = [TaskContext(task_result=result)] if result.task.takes_context else []
    return result.task.func(*context, *result.args, **result.kwargs)


def _is_final(job: Job, error: BaseException) -> bool:
    outcome = outcome_of(job, error)
    return outcome == "reject" or (outcome == "nack" and job.last_attempt)


def _finished(result: TaskResult, error: BaseException | None) -> TaskResult:
    if error is None:
        return replace(result, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
    path = f"{type(error).__module__}.{type(error).__qualname__}"
    errors = [TaskError(exception_class_path=path, traceback=detail_of(error))]
    return replace(result, status=TaskResultStatus.FAILED, finished_at=timezone.now(), errors=errors)


def _validate(payload: Any) -> dict[str, Any]:
    match payload:
        case {"args": list(args), "kwargs": dict(kwargs)}:
            return {"args": args, "kwargs": kwargs}
    raise ValueError('use {"args": [...], "kwargs": {...}}')
