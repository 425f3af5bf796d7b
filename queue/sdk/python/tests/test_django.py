"""Each test has a new project, and runs Django in processes of its own."""

import os
import re
import signal
import subprocess
import sys
import textwrap
from contextlib import ExitStack

import pytest
from support import PATIENCE, ROOT, Queue, new_name, until


class Project:
    def __init__(self, folder, addr, stack):
        self.folder, self.env, self.stack = folder, {**os.environ, "TIERQ_ADDR": addr}, stack
        subprocess.run([sys.executable, "-m", "django", "startproject", "site1", folder], check=True)
        self.add("shop/__init__.py", "")
        self.add("site1/settings.py", 'INSTALLED_APPS += ["shop"]')

    def add(self, name, text):
        (self.folder / name).parent.mkdir(exist_ok=True)
        with (self.folder / name).open("a") as file:
            file.write(textwrap.dedent(text) + "\n")

    def start(self, *args):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        command = ["timeout", str(PATIENCE), sys.executable, "-u", "manage.py", *args]
        process = self.stack.enter_context(subprocess.Popen(command, cwd=self.folder, env=self.env, **pipes))
        self.stack.callback(process.terminate)
        return process

    def manage(self, *args, status=0):
        process = self.start(*args)
        output = process.communicate()[0]
        assert process.returncode == status, output
        return output

    def shell(self, source):
        return self.manage("shell", "-v0", "-c", textwrap.dedent(source))


@pytest.fixture
def project(tmp_path, host):
    with ExitStack() as stack:
        yield Project(tmp_path, host.addr, stack)


def stop(worker):
    worker.send_signal(signal.SIGTERM)
    output = worker.communicate()[0]
    assert worker.returncode == 0, output
    return output


def test_the_manual_adds_tierq_to_a_new_project_in_15_lines(project):
    section = (ROOT / "docs/use/python.md").read_text().partition("\n## Django\n")[2]
    settings, tasks = re.findall(r"```python\n(.*?)```", section, re.S)[:2]
    assert (settings + tasks).count("\n") + 2 <= 15  # The caller has an import and the enqueue.
    project.add("site1/settings.py", settings)
    project.add("shop/tasks.py", tasks)
    project.shell('from shop.tasks import welcome; welcome.enqueue("ada")')
    worker = project.start("tierq_worker")
    assert "welcome, ada\n" in worker.stdout
    assert "state=SUCCESSFUL" in worker.stdout.readline()
    stop(worker)


def test_tasks_keep_their_options_and_send_djangos_signals(project, tq):
    first, second = sorted([new_name(), new_name()])
    options = {"GROUP": {"max_attempts": 2, "backoff": 0.001}, "MIDDLEWARE": ["shop.tasks.note"]}
    backend = {"BACKEND": "tierq.django.tasks.Backend", "QUEUES": [first, second], "OPTIONS": options}
    project.add("site1/settings.py", f'INSTALLED_APPS += ["tierq.django"]; TASKS = {{"default": {backend}}}')
    project.add(
        "shop/tasks.py",
        f"""
        from django.tasks import signals, task

        @task(queue_name="{first}")
        def show(text, *, end=""):
            print("show", text + end)

        @task(queue_name="{second}", takes_context=True)
        async def fail(context):
            raise OSError(f"attempt {{context.attempt}}")

        def note(job):
            print("middleware", job.kind)
            yield

        def finished(task_result, **_):
            print("finished", task_result.status, *[error.exception_class for error in task_result.errors])

        signals.task_finished.connect(finished)
        """,
    )
    later, failing = project.shell("""
        import asyncio, datetime
        from django.utils import timezone
        from shop.tasks import fail, show
        show.using(priority=-1).enqueue("low"), show.enqueue("plain"), show.using(priority=1).enqueue("high", end="!")
        print(show.using(run_after=timezone.now() + datetime.timedelta(hours=1)).enqueue("later").id)
        print(asyncio.run(fail.aenqueue()).id)
    """).split()
    foreign = tq.enqueue(first, "os.getpid", {"args": [], "kwargs": {}})

    worker = project.start("tierq_worker", "--queue", first)
    until(lambda: tq.get_job(foreign.id).history)
    output = stop(worker)
    assert re.findall(r"^show (.*)", output, re.M) == ["high!", "plain", "low"]
    assert output.count("middleware shop.tasks.show\n") == output.count("finished SUCCESSFUL\n") == 3
    assert [tq.get_job(id).state for id in (later, failing)] == ["delayed", "ready"]
    assert tq.get_job(foreign.id).history[0].outcome == "unhandled"

    worker = project.start("tierq_worker", "--concurrency", "2")
    until(lambda: tq.get_job(failing).state == "dead")
    assert [attempt.reason for attempt in tq.get_job(failing).history] == ["OSError: attempt 1", "OSError: attempt 2"]
    assert re.findall(r"^finished (.*)", stop(worker), re.M) == ["FAILED <class 'OSError'>"]


def test_each_job_gets_working_connections_without_any_set_up(project, tq):
    queue = Queue(tq)
    for kind in ("break", "query", "leave-open", "query", "async", "async", "hidden", "hidden"):
        tq.enqueue(queue.name, kind)
    output = project.shell(f"""
        import tierq, time
        from asgiref.sync import sync_to_async
        from django.db import connection, transaction
        worker, used = tierq.Worker(tierq.Client(), "{queue.name}", group="g"), []

        @worker.kind("query")
        def query(job):
            connection.cursor().execute("SELECT 1")
            assert not connection.in_atomic_block and connection.connection not in used
            used.append(connection.connection)
            if len(used) == 6:
                # A stop would excuse a failure that the worker has not reported yet.
                while tierq.Client().get_job("{queue.name}/0/3").state != "dead":
                    time.sleep(0.02)
                worker.stop()

        worker.kind("break")(lambda job: connection.cursor().connection.close())
        worker.kind("leave-open")(lambda job: transaction.atomic().__enter__())
        worker.kind("async")(sync_to_async(query).__call__)
        worker.kind("hidden")(lambda job: sync_to_async(query)(job))
        worker.run()
        for one in used:
            try:
                one.cursor()
            except Exception as error:
                print(error)
    """)
    assert queue.reasons() == ["RuntimeError: the handler has left a transaction of the database 'default' open"]
    assert (queue.count("unfinished"), output.count("Cannot operate on a closed database")) == (0, 6)


def test_a_job_is_enqueued_only_when_its_transaction_commits(project):
    assert project.shell("""
        import tierq, tierq.testing
        from django.db import transaction
        from tierq.django import enqueue_on_commit
        with tierq.testing.record(tq := tierq.Client()) as jobs:
            with transaction.atomic():
                enqueue_on_commit(tq, "q", "k", payload := ["kept"], priority=3)
                payload.clear()
                with transaction.atomic():
                    enqueue_on_commit(tq, "q", "k", ["rolled back"])
                    transaction.set_rollback(True)
                print(jobs)
        print(jobs, jobs[0].priority)
    """).splitlines() == ["[]", "[Enqueued(queue='q', kind='k', payload=['kept'])] 3"]


def test_the_command_names_its_mistakes_and_fails_with_any_worker(project, queue):
    project.add("site1/settings.py", 'INSTALLED_APPS += ["tierq.django"]')
    project.add(
        "shop/jobs.py",
        f"""
        import tierq
        good, bad = (tierq.Worker(tierq.Client(), "{queue.name}", group=group) for group in ("g", "missing"))
        good.kind("k")(print), bad.kind("k")(print)
        """,
    )
    assert "name a WORKER" in project.manage("tierq_worker", status=1)
    assert "use the path of a tierq.Worker" in project.manage("tierq_worker", "shop.jobs.tierq", status=1)
    assert "CommandError: UNKNOWN_GROUP" in project.manage("tierq_worker", "shop.jobs.good", "shop.jobs.bad", status=1)
