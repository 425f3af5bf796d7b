"""Real hosts, and a proxy for the faults that a host cannot show on demand."""

import atexit
import json
import os
import socket
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import Future
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import tierq

PROGRAM = os.environ.get("TIERQ_BIN", "tierq")
ROOT = Path(__file__).parents[4]
PATIENCE = 90


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition never came true"
        time.sleep(0.02)
    return value


def cli(*args):
    return subprocess.run([PROGRAM, *args], check=True, stdout=subprocess.PIPE, text=True, timeout=PATIENCE).stdout


def free_addrs(count):
    """On Linux, a bound socket that does not listen reserves its port, and still lets a host listen there."""
    addrs = []
    for _ in range(count):
        reserved = socket.socket()
        atexit.register(reserved.close)
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        addrs.append(f"127.0.0.1:{reserved.getsockname()[1]}")
        if sys.platform != "linux":
            reserved.close()
    return addrs


class Host:
    def __init__(self, folder, addr, config, command="serve"):
        folder.mkdir(exist_ok=True)
        (folder / "host.yaml").write_text(json.dumps({"data": str(folder / "data"), **config}))
        self.addr = addr
        self.command = [PROGRAM, command, "--config", folder / "host.yaml"]
        self.start()

    @classmethod
    def single(cls, folder, **config):
        api, raft, peer, admin = free_addrs(4)
        listen = {"api": api, "raft": raft, "peer": peer}
        return cls(folder, api, {"single": True, "listen": listen, "admin": admin, **config})

    def start(self):
        self.process = subprocess.Popen(self.command)

    def close(self):
        self.process.kill()
        self.process.wait()


class Queue:
    """A new queue with the group "g". The group allows one attempt, so a used attempt shows as a dead letter."""

    def __init__(self, tq, partitions=1, options=None, home=0, **config):
        self.tq, self.name = tq, new_name()
        self.ref = {"queue": self.name, "group": "g"}
        queue = {"name": self.name, "partitions": partitions, "options": options}
        tq.call("QueueService", "CreateQueue", queue, idempotent=True)
        group = {"queue": self.name, "name": "g", "homeHost": home, "config": {"maxAttempts": 1, **config}}
        tq.call("GroupService", "CreateGroup", group, idempotent=True)

    def put(self, *payloads, **options):
        return self.tq.publish(self.name, [tierq.Message.job("k", payload, **options) for payload in payloads])

    def worker(self, handler, client=None, **options):
        worker = tierq.Worker(client or self.tq, self.name, group="g", **options)
        worker.kind("k")(handler)
        return worker

    def count(self, counter):
        (group,) = self.tq.call("GroupService", "ListGroups", {"queue": self.name}, idempotent=True)["groups"]
        return int(group.get(counter, 0))

    def wait(self, **counters):
        until(lambda: all(self.count(counter) == value for counter, value in counters.items()))

    def call(self, method, **fields):
        return self.tq.call("GroupService", method, {**self.ref, **fields})

    def receive(self, **fields):
        return self.call("Receive", forward=True, maxMessages=1000, **fields).get("messages", [])

    def history(self, job):
        return [(attempt.outcome, attempt.reason) for attempt in self.tq.get_job(job.id).history]

    def reasons(self):
        return [letter["reason"] for letter in self.call("ListDeadLetters").get("deadLetters", [])]


def new_name():
    return uuid.uuid4().hex


def background(function):
    future = Future()

    def run():
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


@contextmanager
def running(worker):
    result = background(worker.run)
    try:
        yield
    finally:
        worker.stop()
        result.result(PATIENCE)


class Proxy(ThreadingHTTPServer):
    """A fault takes a function that forwards the call, and returns the status and the JSON, or None to hang up."""

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), _Forwarder)
        self.target, self.addr = target, f"127.0.0.1:{self.server_port}"
        self.tq = tierq.Client(self.addr)
        self.faults = {}  # by method; each fault is used once
        self.seen = []
        self.max_body = 1 << 30

    def requests(self, method):
        return [request for name, request in self.seen if name == method]


def answer(status):
    """A fault that answers as a proxy does, without asking the host."""
    return lambda _: (status, "")


def lose_response(forward):
    forward()


class _Forwarder(BaseHTTPRequestHandler):
    def do_POST(self):
        body, method = self.rfile.read(int(self.headers["Content-Length"])), self.path.rpartition("/")[2]
        self.server.seen.append((method, json.loads(body)))

        def forward():
            with closing(HTTPConnection(self.server.target)) as connection:
                connection.request("POST", self.path, body, dict(self.headers))
                response = connection.getresponse()
                return response.status, json.load(response)

        faults = [answer(413)] if len(body) > self.server.max_body else self.server.faults.get(method)
        if response := faults.pop(0)(forward) if faults else forward():
            self.send_response(response[0])
            self.send_header("Location", "/Redirected")
            self.end_headers()
            self.wfile.write(json.dumps(response[1]).encode())

    def log_message(self, *_):
        pass
