import sqlite3
import threading
from contextlib import closing

import flask
import flask_sqlalchemy
import pytest
from sqlalchemy import text
from support import PATIENCE, background

import tierq.flask
from tierq import Client, Reject, Worker, testing


@pytest.fixture
def app(tmp_path):
    app = flask.Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = f"sqlite:///{tmp_path}/db?timeout={PATIENCE}"
    app.db = flask_sqlalchemy.SQLAlchemy(app)
    with app.app_context():
        app.db.session.execute(text("CREATE TABLE rows (n)"))
        app.db.session.commit()
    yield app
    with app.app_context():
        app.db.engine.dispose()


@pytest.mark.parametrize("installed", [False, True])
def test_concurrent_jobs_have_their_own_sessions(app, queue, installed):
    together, sessions = threading.Barrier(8, timeout=PATIENCE), set()

    def handler(job):
        sessions.add(app.db.session())
        together.wait()
        app.db.session.execute(text("INSERT INTO rows VALUES (:n)"), {"n": job.payload})
        if job.payload % 4 == 0:
            raise Reject
        app.db.session.commit()

    queue.put(*range(16))
    worker = queue.worker(handler, concurrency=8)
    if installed:
        tierq.flask.install(app, worker)
    else:
        app.cli.command("tierq-worker")(lambda: worker.run())
    result = background(lambda: app.test_cli_runner().invoke(args="tierq-worker"))
    queue.wait(unfinished=0)
    worker.stop()
    assert result.result(PATIENCE).exit_code == 0
    with app.app_context():
        assert sorted(app.db.session.scalars(text("SELECT n FROM rows"))) == [n for n in range(16) if n % 4]
    assert (len(sessions), queue.count("dead")) == (16, 4)


def test_a_job_reads_the_callers_globals_but_not_its_connection(app, queue):
    seen, torn_down = [], []
    app.teardown_appcontext(lambda error: torn_down.append((sorted(flask.g), type(error))))

    def handler(job):
        seen.append((flask.current_app.name, flask.g.tenant, "db" in flask.g, "mine" in flask.g))
        flask.g.mine = 1
        if job.payload:
            worker.stop()
            raise Reject

    queue.put(0, 1)
    worker = queue.worker(handler)
    with app.app_context(), closing(sqlite3.connect(":memory:")) as connection:
        flask.g.tenant, flask.g.db = "acme", connection
        worker.run()
        assert torn_down == [(["mine"], type(None)), (["mine"], Reject)]
    assert seen == [(app.name, "acme", False, False)] * 2


def test_a_unit_test_gets_the_context_and_the_command_reports_an_error(app, host):
    worker = Worker(Client(host.addr), "nowhere")
    tierq.flask.install(app, worker)
    worker.kind("k")(lambda job: job.payload.append(flask.current_app.name))
    assert testing.run(worker, "k", []).payload == [app.name]
    result = app.test_cli_runner().invoke(args="tierq-worker")
    assert (result.exit_code, "Error: UNKNOWN_QUEUE" in result.output) == (1, True)
