import os
import re
import subprocess
import threading
import time

import pytest
from quickstart import welcome

import tierq


def test_handler(capsys):
    welcome(tierq.Job({"to": "ada"}))
    assert capsys.readouterr().out == "welcome, ada\n"


@pytest.fixture
def tq(tmp_path):
    program, any_port = os.environ.get("TIERQ_BIN", "tierq"), "127.0.0.1:0"
    command = [program, "dev", "--dir", tmp_path, "--api", any_port, "--admin", any_port]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as fleet:
        try:
            yield tierq.Client(next(match[1] for line in fleet.stdout if (match := re.search(r"API (\S+)", line))))
        finally:
            fleet.kill()


def test_a_job_without_a_recipient_becomes_a_dead_letter(tq):
    tq.call("QueueService", "CreateQueue", {"name": "mail"})
    tq.call("GroupService", "CreateGroup", {"queue": "mail", "name": "senders", "config": {"maxAttempts": 1}})
    tq.enqueue("mail", "welcome", {})
    worker = tierq.Worker(tq, "mail", group="senders")
    worker.kind("welcome")(welcome)
    thread = threading.Thread(target=worker.run)
    thread.start()
    try:
        group, deadline = {"queue": "mail", "group": "senders"}, time.monotonic() + 30
        while not (dead := tq.call("GroupService", "ListDeadLetters", group).get("deadLetters")):
            assert time.monotonic() < deadline
            time.sleep(0.05)
    finally:
        worker.stop()
        thread.join()
    assert dead[0]["reason"] == "KeyError: 'to'"
