"""The command `manage.py tierq_worker`."""

from argparse import ArgumentParser
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError
from django.utils.module_loading import autodiscover_modules, import_string

from ...._errors import Error, StuckError
from ...._worker import Worker, run_all


class Command(BaseCommand):
    help = "Run TierQ's jobs until SIGINT or SIGTERM."

    def add_arguments(self, parser: ArgumentParser) -> None:
        about = "the dotted path of a tierq.Worker; without one, the tasks of django.tasks are run"
        parser.add_argument("workers", nargs="*", metavar="WORKER", help=about)
        parser.add_argument("--queue", action="append", help="a queue of django.tasks to run; by default all")
        parser.add_argument("--concurrency", type=int, help="how many tasks of each queue run at a time")

    def handle(self, *_: object, **options: Any) -> None:
        paths, queues, concurrency = options["workers"], options["queue"], options["concurrency"]
        if paths and (queues or concurrency is not None):
            raise CommandError("--queue and --concurrency are for django.tasks: a WORKER has its own settings")
        workers = [_import_worker(path) for path in dict.fromkeys(paths)] or _task_workers(queues, concurrency)
        self.stdout.write(f"Running the jobs of {', '.join(worker._queue for worker in workers)}")
        self.stdout.flush()
        try:
            run_all(workers)
        except (Error, StuckError) as error:
            raise CommandError(str(error)) from error


def _import_worker(path: str) -> Worker:
    try:
        worker = import_string(path)
    except ImportError as error:
        raise CommandError(f"cannot import {path!r}: {error}: use a path such as shop.jobs.worker") from error
    if not isinstance(worker, Worker):
        raise CommandError(f"{path!r} is a {type(worker).__name__}: use the path of a tierq.Worker")
    return worker


def _task_workers(queues: list[str] | None, concurrency: int | None) -> list[Worker]:
    advice = 'name a WORKER, such as shop.jobs.worker, or set a BACKEND of TASKS to "tierq.django.tasks.Backend"'
    if not hasattr(settings, "TASKS"):
        raise CommandError(advice)
    from django.tasks import task_backends

    from ...tasks import Backend

    autodiscover_modules("tasks")
    backends = [backend for backend in task_backends.all() if isinstance(backend, Backend)]
    if not backends:
        raise CommandError(advice)
    known = [(backend, queue) for backend in backends for queue in sorted(backend.queues)]
    if unknown := set(queues or ()) - {queue for _, queue in known}:
        raise CommandError(f"--queue: {min(unknown)!r} is not in QUEUES: use {', '.join(queue for _, queue in known)}")
    options = {} if concurrency is None else {"concurrency": concurrency}
    try:
        workers = [backend.worker(queue, **options) for backend, queue in known if not queues or queue in queues]
    except (TypeError, ValueError) as error:
        raise CommandError(str(error)) from error
    if not (workers := [worker for worker in workers if worker._config.routes]):
        raise CommandError("no task is defined: put a function with @task into the module tasks of an installed app")
    return workers
