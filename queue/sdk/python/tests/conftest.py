import os
import subprocess
import sys
import textwrap
import threading
from contextlib import ExitStack, closing

import pytest
from support import PATIENCE, Host, Proxy, Queue, background

import tierq

for variable in [name for name in os.environ if name.startswith("TIERQ_") and name != "TIERQ_BIN"]:
    del os.environ[variable]


@pytest.fixture(scope="session")
def host(tmp_path_factory):
    with closing(Host.single(tmp_path_factory.mktemp("host"))) as host:
        Queue(tierq.Client(host.addr, timeout=PATIENCE))
        yield host


@pytest.fixture
def tq(host):
    with tierq.Client(host.addr) as client:
        yield client


@pytest.fixture
def queue(tq):
    return Queue(tq)


@pytest.fixture
def proxy(host):
    with Proxy(host.addr) as proxy:
        background(lambda: proxy.serve_forever(0.02))
        yield proxy
        proxy.shutdown()


@pytest.fixture
def gate():
    """An event that is set at the end of the test at the latest."""
    event = threading.Event()
    yield event
    event.set()


@pytest.fixture
def python(host):
    """Starts a program, which an alarm ends if it hangs."""
    with ExitStack() as stack:

        def start(source, *args, **options):
            source = f"import signal, sys, time, tierq; signal.alarm({PATIENCE})\n{textwrap.dedent(source)}"
            command, env = [sys.executable, "-uc", source, *args], {**os.environ, "TIERQ_ADDR": host.addr}
            process = stack.enter_context(
                subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True, **options)
            )
            stack.callback(process.kill)
            return process

        yield start


@pytest.fixture(autouse=True)
def short_polls(monkeypatch):
    """Each stop waits for a poll. Programs of the fixture "python" keep the real length."""
    monkeypatch.setattr("tierq._group.POLL", 0.1)
