import signal
from contextlib import ExitStack, closing

import pytest
from support import PATIENCE, Host, Queue, free_addrs, running, until

from tierq import Client, Error


def has_formed(host):
    try:
        return Queue(Client(host.addr, timeout=PATIENCE))
    except Error as error:
        if error.code != "NO_PLACEMENT":
            raise


@pytest.fixture
def fleet(tmp_path):
    addr = free_addrs(11).pop
    members = [{"id": n, "role": "witness", "raft": addr(), "peer": addr(), "domain": f"d{n}"} for n in (1, 2, 3)]
    for member in members[:2]:
        member.update(role="full", api=addr())
    with ExitStack() as stack:
        hosts = []
        for member, command in zip(members, ["serve", "serve", "witness"], strict=True):
            config = {"host": member["id"], "admin": addr(), "hosts": members}
            host = Host(tmp_path / member["domain"], member.get("api"), config, command)
            hosts.append(stack.enter_context(closing(host)))
        until(lambda: has_formed(hosts[1]))
        yield hosts[:2]


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_producer_and_worker_outlive_the_home(fleet, fault, gate):
    queue, started = Queue(Client(fleet[1].addr, timeout=PATIENCE), 2, home=1, leaseMs=600_000), []
    addrs = [host.addr for host in fleet]
    queue.put(1, 2, 3)

    def handle(job):
        started.append(job.payload)
        if job.payload:
            gate.wait()

    with running(queue.worker(handle, Client(addrs), concurrency=8, timeout=600)):
        until(lambda: len(started) == 3)
        fleet[0].process.send_signal(fault)
        Client(addrs, timeout=PATIENCE).enqueue(queue.name, "k", 0)
        until(lambda: 0 in started and queue.count("acked") == 1 and queue.count("inFlight") == 3)
        gate.set()
        queue.wait(acked=4)
        fleet[0].close()
    assert (set(started), queue.count("dead")) == ({0, 1, 2, 3}, 0)


def test_a_restart_of_the_only_host(tmp_path, caplog):
    with closing(Host.single(tmp_path)) as host:
        queue, jobs = Queue(Client(host.addr)), []
        queue.put(0)
        host.close()
        with running(queue.worker(jobs.append, Client(host.addr))):
            until(lambda: "cannot connect" in caplog.text)
            host.start()
            until(lambda: jobs)
        assert queue.reasons() == []  # This call is not repeated, so it must not use the closed idle connection.
