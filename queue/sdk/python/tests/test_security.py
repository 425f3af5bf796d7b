import shutil
import socket
import subprocess
import sys
import time
from contextlib import closing
from http.client import HTTPConnection

import pytest
from support import PATIENCE, Host, background, cli, running, until

from tierq import Client, Error, Message


def new_certificates(folder):
    cli("init", "--dir", folder, "--full", "localhost,localhost", "--witness", "localhost")
    return folder / "hosts/host-1"


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return new_certificates(tmp_path_factory.mktemp("tls") / "fleet")


@pytest.fixture(scope="module")
def tls(files, tmp_path_factory):
    """The settings for a host that demands a token and a client certificate."""
    ca, cert, key, token = (str(files / name) for name in ("ca.pem", "host.pem", "host.key", "operator.token"))
    config = {"api_tls": {"ca": ca, "cert": cert, "key": key}, "auth": {"required": True, "operator_token_file": token}}
    with closing(Host.single(tmp_path_factory.mktemp("host"), **config)) as host:
        settings = {"addrs": host.addr, "ca": ca, "cert": cert, "cert_key": key, "server_name": "localhost"}
        operator = Client(**settings, token_file=token, timeout=PATIENCE)
        operator.call("AccessService", "PutTenant", {"tenant": {"name": "acme"}}, idempotent=True)
        yield settings


@pytest.fixture
def tq(tls, files):
    return Client(**tls, token_file=files / "operator.token", tenant="acme")


def grant(queue, role, **fields):
    token = {"tenant": "acme", "grants": [f"{role}:{queue.name}"], **fields}
    return queue.tq.call("AccessService", "CreateToken", {"token": token})


def test_settings_come_from_the_environment(queue, tls, files, monkeypatch):
    for name, value in {**tls, "token_file": str(files / "operator.token"), "tenant": "acme"}.items():
        monkeypatch.setenv("TIERQ_" + name.upper().removesuffix("S"), value)
    Client().enqueue(queue.name, "k")
    assert queue.count("unfinished") == 1
    with pytest.raises(Error, match="UNKNOWN_QUEUE"):
        Client(tenant="").enqueue(queue.name, "k")


@pytest.mark.parametrize(
    ("change", "advice"),
    [
        ({"ca": ""}, "check ca"),
        ({"server_name": "other.invalid"}, "server_name"),
        ({"cert": "", "cert_key": ""}, "check cert"),
        (dict.fromkeys(["ca", "cert", "cert_key", "server_name"], ""), "expects TLS"),
    ],
)
def test_wrong_tls_settings_are_explained(tls, change, advice):
    with pytest.raises(Error, match=f"TLS_FAILED.*{advice}"):
        Client(**tls | change).enqueue("q", "k")


def test_replaced_certificates_are_loaded(queue, tls, files, tmp_path):
    mine = new_certificates(tmp_path / "other")
    pair = {"cert": mine / "host.pem", "cert_key": mine / "host.key"}
    client = Client(**tls | pair, token=grant(queue, "produce")["token"])
    with pytest.raises(Error, match="TLS_FAILED"):
        client.enqueue(queue.name, "k")
    shutil.copytree(files, mine, dirs_exist_ok=True)
    assert client.enqueue(queue.name, "k").address == 1


def test_a_worker_waits_for_the_renewal_of_an_expired_token(queue, tls, tmp_path, caplog):
    file, old = tmp_path / "token", grant(queue, "consume", expiresUnixMs=int(time.time() * 1000) + 3000)["token"]
    file.write_text(old)
    with running(queue.worker(lambda job: None, Client(**tls, token_file=file))):
        until(lambda: "TOKEN_EXPIRED" in caplog.text)
        file.unlink()
        until(lambda: "the previous token stays in use" in caplog.text)
        queue.put(0)
        file.write_text(grant(queue, "consume")["token"])
        queue.wait(acked=1)
    assert old not in caplog.text
    with pytest.raises(Error, match="TOKEN_EXPIRED"):
        background(queue.worker(print, Client(**tls, token=old)).run).result(PATIENCE)


def test_a_token_function_is_asked_again_after_a_refusal(queue, tls):
    old, new = grant(queue, "produce"), grant(queue, "produce")
    tokens = [new["token"], old["token"]]
    client = Client(**tls, token=tokens.pop)
    client.publish(queue.name, [Message(b"", key="a")] * 2)
    assert len(tokens) == 1
    queue.tq.call("AccessService", "RevokeToken", {"id": old["id"]})
    assert until(lambda: client.enqueue(queue.name, "k") and not tokens)


def test_a_token_that_stays_refused_ends_the_worker(queue, tls, monkeypatch):
    monkeypatch.setattr("tierq._token._REFUSAL_PATIENCE", 0.1)
    producer = grant(queue, "produce")["token"]
    cases = {"": "NOT_AUTHENTICATED", "x": "AUTH_FAILED", (lambda: "x"): "AUTH_FAILED", producer: "NOT_PERMITTED"}
    for token, code in cases.items():
        with pytest.raises(Error, match=code):
            background(queue.worker(print, Client(**tls, token=token)).run).result(PATIENCE)


def test_a_preloaded_client_works_under_gunicorn_with_gevent(queue, tls, files, tmp_path):
    (tmp_path / "app.py").write_text(f"""
import tierq
tq = tierq.Client(**{tls!r}, token_file={str(files / "operator.token")!r}, tenant="acme")
tq.enqueue("{queue.name}", "k")

def app(environ, start_response):
    start_response("200 OK", [])
    return [tq.enqueue("{queue.name}", "k").id.encode()]
""")
    with closing(socket.create_server(("127.0.0.1", 0))) as listener:
        options = ["-k", "gevent", "--preload", "-w", "2", "--no-control-socket", "-b", f"fd://{listener.fileno()}"]
        command = [sys.executable, "-m", "gunicorn", *options, "app:app"]

        def get():
            with closing(HTTPConnection(*listener.getsockname(), timeout=PATIENCE)) as connection:
                connection.request("GET", "/")
                return connection.getresponse().read()

        with subprocess.Popen(command, cwd=tmp_path, pass_fds=[listener.fileno()]) as server:
            try:
                ids = {result.result(PATIENCE) for result in [background(get) for _ in range(20)]}
            finally:
                server.terminate()
    assert len(ids) == queue.count("unfinished") - 1 == 20


def test_a_worker_that_was_made_before_gevent_patches_runs(queue, tls, files, python):
    queue.put(0.01, 0.01)
    process = python(f"""
        tq = tierq.Client(**{tls!r}, token_file={str(files / "operator.token")!r}, tenant="acme")
        worker = tierq.Worker(tq, "{queue.name}", group="g", concurrency=2)
        worker.kind("k")(lambda job: time.sleep(job.payload))
        import gevent.monkey
        gevent.monkey.patch_all()
        worker.run()
    """)
    queue.wait(unfinished=0)
    process.terminate()
    assert (process.wait(), queue.count("dead")) == (0, 0)


def test_a_declaration_that_changes_nothing_needs_no_admin(queue, tls):
    client = Client(**tls, token=grant(queue, "consume")["token"])
    client.ensure_group(queue.name, "g", max_attempts=1)
    with pytest.raises(Error, match="NOT_PERMITTED"):
        client.ensure_group(queue.name, "g", max_attempts=2)
