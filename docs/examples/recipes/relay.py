"""Publishes the outbox rows of one queue: python relay.py QUEUE"""

import logging
import os
import sys
import time

import psycopg
import tierq

NEXT_ROWS = """SELECT id, kind, key, payload::text FROM outbox WHERE queue = %s AND error IS NULL
               ORDER BY seq LIMIT 100 FOR UPDATE SKIP LOCKED"""


def relay(db: psycopg.Connection, tq: tierq.Client, queue: str) -> int:
    """Publish one batch, and return the number of confirmed rows."""
    with db.transaction():
        rows = db.execute(NEXT_ROWS, [queue]).fetchall()
        batch = [tierq.Message(body, key=key, dedup_id=str(id), headers={"kind": kind}) for id, kind, key, body in rows]
        try:
            results: list[tierq.Published | tierq.Error] = [*tq.publish(queue, batch)]
        except tierq.BatchError as error:
            logging.warning("%s", error)
            results = error.results
        confirmed = []
        for (id, *_), result in zip(rows, results, strict=True):
            if isinstance(result, tierq.Published):
                confirmed.append(id)
            elif result.code in ("TOO_LARGE", "INVALID_ARGUMENT"):  # Other errors are not the row's fault.
                db.execute("UPDATE outbox SET error = %s WHERE id = %s", [str(result), id])
        db.execute("DELETE FROM outbox WHERE id = ANY(%s)", [confirmed])
    return len(confirmed)


if __name__ == "__main__":
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db, tierq.Client() as tq:
        db.execute("SET idle_in_transaction_session_timeout = '5min'")  # unlocks the rows of a frozen relay
        while True:
            if not relay(db, tq, sys.argv[1]):
                time.sleep(0.5)
