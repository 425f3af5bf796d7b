import os
import pwd
import re
import signal
import subprocess
import tempfile

import psycopg
import pytest
import tierq

from support import PROGRAM, RECIPES, wait_for


@pytest.fixture(scope="session")
def env():
    """Keep the user's own fleet and database out of the tests."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith(("TIERQ_", "PG"))]:
            patch.delenv(name)
        yield patch


@pytest.fixture(scope="session")
def tq(env):
    with tempfile.TemporaryDirectory() as folder:
        command = [PROGRAM, "dev", "--dir", folder, "--api", "127.0.0.1:0", "--admin", "127.0.0.1:0"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as fleet:
            try:
                env.setenv("TIERQ_ADDR", next(m[1] for line in fleet.stdout if (m := re.search(r"API (\S+)", line))))
                with tierq.Client() as client:
                    yield client
            finally:
                fleet.kill()


@pytest.fixture(scope="session")
def postgres(env):
    """Start a server that listens only on a socket in its own folder, whose path must be short."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        options = {"cwd": folder}
        if os.geteuid() == 0:  # Postgres refuses to run as root. The user nobody must be able to reach its programs.
            nobody = pwd.getpwnam("nobody")
            os.chown(folder, nobody.pw_uid, nobody.pw_gid)
            options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        initdb = ["initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=test", "data"]
        subprocess.run(initdb, check=True, **options)
        url = f"host={folder} user=test dbname=postgres"
        env.setenv("DATABASE_URL", url)
        with subprocess.Popen(["postgres", "-D", "data", "-F", "-h", "", "-k", folder], **options) as server:
            try:
                wait_for(lambda: server.poll() or psycopg.pq.PGconn.ping(url.encode()) == psycopg.pq.Ping.OK)
                yield url
            finally:
                server.send_signal(signal.SIGINT)


@pytest.fixture
def db(postgres):
    with psycopg.connect(postgres, autocommit=True) as connection:
        connection.execute("DROP TABLE IF EXISTS outbox, reports CASCADE")
        for name in ("outbox.sql", "status.sql"):
            connection.execute((RECIPES / name).read_text())
        yield connection
