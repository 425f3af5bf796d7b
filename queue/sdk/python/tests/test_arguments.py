import math
from datetime import datetime, timezone

import pytest

from tierq import Client, Hold, Job, Message, Worker
from tierq._settings import parse_addresses
from tierq._token import Token


def worker(**options):
    return Worker(Client(), "q", **options)


@pytest.mark.parametrize(
    ("field", "make"),
    [
        ("addrs", lambda: Client([])),
        ("addrs", lambda: Client("localhost")),
        ("addrs", lambda: Client("localhost:70000")),
        ("addrs", lambda: Client("http://localhost:1/path")),
        ("addrs", lambda: Client("http://user:secret@localhost:1")),
        ("addrs", lambda: Client("http://localhost:1", server_name="a")),
        ("ca", lambda: Client(ca=__file__)),
        ("cert", lambda: Client(cert=__file__)),
        ("cert", lambda: Client(cert=__file__, cert_key=__file__)),
        ("token", lambda: Client(token="secret\r\nX: y")),
        ("token", lambda: Client(token="secret", token_file="f")),
        ("token_file", lambda: Client(token_file="secret")),
        ("tenant", lambda: Client(tenant="a\nb")),
        ("timeout", lambda: Client(timeout=0)),
        ("body", lambda: Message(5)),
        ("body", lambda: Message(bytes(16 << 20))),
        ("key", lambda: Message(b"", key="secret" * 50)),
        ("dedup_id", lambda: Message(b"", dedup_id=7)),
        ("delay", lambda: Message(b"", delay=-1)),
        ("delay", lambda: Message(b"", delay=1, due=datetime.now(timezone.utc))),
        ("due", lambda: Message(b"", due=datetime.now())),
        ("ttl", lambda: Message(b"", ttl=math.nan)),
        ("priority", lambda: Message(b"", priority=10)),
        ("headers", lambda: Message(b"", headers={"": "secret"})),
        ("headers", lambda: Message(b"", headers={str(n): "" for n in range(65)})),
        ("headers", lambda: Message.job("k", headers={"kind": "other"})),
        ("kind", lambda: Message.job("é" * 65)),
        ("payload", lambda: Message.job("k", {"secret"})),
        ("payload", lambda: Message.job("k", math.inf)),
        ("scope", lambda: Hold(1, "queue")),
        ("seconds", lambda: Hold("1")),
        ("concurrency", lambda: worker(concurrency=0)),
        ("group", lambda: worker(group="a b")),
        ("lease", lambda: worker(lease=0)),
        ("kind", lambda: worker().kind(print)),
        ("kind", lambda: list(map(worker().kind("k"), [print, print]))),
        ("handler", lambda: worker().kind("k")(lambda: None)),
        ("handler", lambda: worker().kind("k")(lambda job: (yield))),
    ],
)
def test_an_error_names_the_field_and_no_secret(field, make):
    with pytest.raises((TypeError, ValueError), match=rf"^{field}\b") as caught:
        make()
    assert "secret" not in str(caught.value)


def test_addresses():
    parsed = parse_addresses(" a:1, ,https://b/,http://[::1],[::1]:2")
    assert [str(address) for address in parsed] == ["a:1", "b:443", "[::1]:80", "[::1]:2"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_token_files(tmp_path, monkeypatch, encoding):
    (tmp_path / "token").write_text("# für mail\r\n a#b # old\r\n", encoding)
    monkeypatch.setenv("TIERQ_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("TIERQ_TOKEN", "unused")
    assert Token(None, None).get(1) == "a#b"
    assert Token("argument", None).get(1) == "argument"


def test_a_logged_job_shows_no_user_data():
    assert "secret" not in repr(Job("secret", key="secret", headers={"h": "secret"}))
