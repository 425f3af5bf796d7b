"""TierQ in a Flask application."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import click
from flask import Flask, current_app, g

from ._errors import Error, StuckError
from ._job import Job
from ._middleware import Layer
from ._worker import Worker, check_workers, run_all

__all__ = ["install"]


def install(app: Flask, *workers: Worker) -> None:
    """Give each job of the workers its own application context, and add the command `flask tierq-worker`."""
    check_workers(workers)
    for worker in workers:
        worker._app_context = _app_context(app, {})
    installed = app.extensions.setdefault("tierq", [])
    installed.extend(worker for worker in workers if worker not in installed)

    @app.cli.command("tierq-worker")
    def run() -> None:
        """Run TierQ's jobs until SIGINT or SIGTERM."""
        try:
            run_all(installed)
        except (Error, StuckError) as error:
            raise click.ClickException(str(error)) from error


def _like_the_current_context() -> Layer:
    """A handler can read what the worker's caller has put into `g`, except for a database's connection or session."""
    app = current_app._get_current_object()  # type: ignore[attr-defined]
    return _app_context(app, vars(g._get_current_object()))


def _app_context(app: Flask, callers_globals: Mapping[str, object]) -> Layer:
    @contextmanager
    def layer(_: Job) -> Iterator[None]:
        inherited = {name: value for name, value in dict(callers_globals).items() if not hasattr(value, "rollback")}
        context = app.app_context()
        own = vars(context.g)
        own.update(inherited)
        with context:
            try:
                yield
            finally:
                # The teardown functions must not close what belongs to the caller.
                for name in [name for name, value in inherited.items() if name in own and own[name] is value]:
                    del own[name]

    return layer
