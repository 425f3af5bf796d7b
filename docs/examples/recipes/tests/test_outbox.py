import json

import psycopg
import pytest
import tierq

from relay import relay
from support import cli, create, running, stored, wait_for


def insert(db, queue, payload, key=None):
    row = [queue, key, json.dumps(payload)]
    db.execute("INSERT INTO outbox (queue, kind, key, payload) VALUES (%s, 'k', %s, %s)", row)


def waiting(db):
    return db.execute("SELECT count(*) FROM outbox WHERE error IS NULL").fetchone()[0]


def kill_between_publish_and_delete(db):
    with db.transaction():
        db.execute("LOCK outbox IN SHARE MODE")  # lets the relay select and publish, but not delete
        with running("relay.py", "orders"):
            wait_for(lambda: db.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchone())


def kill_at_work(db):
    before = waiting(db)
    with running("relay.py", "orders"):
        wait_for(lambda: waiting(db) < before)


def test_10000_commits_and_20_kills_give_10000_messages(db, tq):
    create("orders", "--partitions 4 --dedup-window 24h")
    for step, kill in enumerate([kill_at_work, kill_between_publish_and_delete] * 10):
        for n in range(step * 500, (step + 1) * 500):
            insert(db, "orders", n)
            if n % 20 == 0:
                with db.transaction(force_rollback=True):
                    insert(db, "orders", -1)
        kill(db)
    assert len(stored("orders")) + waiting(db) > 10_000, "some published rows are still in the outbox"
    with running("relay.py", "orders"), running("relay.py", "orders"):
        wait_for(lambda: waiting(db) == 0)
    assert sorted(stored("orders")) == list(range(10_000))


@pytest.mark.parametrize("ordering", ["none", "key"])
def test_refused_rows_block_no_others(db, tq, ordering):
    queue, large = f"small-{ordering}", "x" * 200
    create(queue, f"--max-body-bytes 100 --ordering {ordering}")
    for payload in [large] * 101 + [1, large, 2]:  # The refused rows fill more than a batch.
        insert(db, queue, payload, key="a")
    with running("relay.py", queue):
        wait_for(lambda: waiting(db) == 0)
        assert stored(queue) == [1, 2]
        assert db.execute("SELECT count(*) FROM outbox WHERE error LIKE 'TOO_LARGE%'").fetchone() == (102,)
        cli(f"queue configure {queue} --max-body-bytes 1000")
        db.execute("UPDATE outbox SET error = NULL")
        wait_for(lambda: len(stored(queue)) == 104)


def test_a_row_that_is_no_message_fails_its_transaction(db):
    for payload, key in [(1, "é" * 128), ("x" * 16_000_000, None)]:
        with pytest.raises(psycopg.errors.CheckViolation):
            insert(db, "any", payload, key)


def test_rows_wait_for_a_missing_or_full_queue(db, tq):
    insert(db, "late", 1)
    with tierq.Client(timeout=0.5) as impatient:
        assert relay(db, impatient, "late") == 0
        create("late", "--max-messages 1")
        tq.enqueue("late", "k", 0)
        assert relay(db, impatient, "late") == 0
    cli("queue configure late --max-messages 10")
    wait_for(lambda: relay(db, tq, "late"))
    assert stored("late") == [0, 1]


def test_a_late_commit_is_not_skipped(db, tq, postgres):
    create("slow")
    with psycopg.connect(postgres) as slow:
        insert(slow, "slow", 1)
        insert(db, "slow", 2)
        assert relay(db, tq, "slow") == 1
    assert relay(db, tq, "slow") == 1
    assert stored("slow") == [2, 1]
