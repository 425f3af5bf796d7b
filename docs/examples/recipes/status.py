import json
import os
from uuid import UUID, uuid4

import psycopg
import tierq


def request_report(db: psycopg.Connection, numbers: str) -> UUID:
    id = uuid4()
    with db.transaction():
        db.execute("INSERT INTO reports (id, input) VALUES (%s, %s)", [id, numbers])
        payload = json.dumps({"id": str(id)})
        db.execute("INSERT INTO outbox (queue, kind, payload) VALUES ('reports', 'report', %s)", [payload])
    return id


def make_report(job: tierq.Job) -> None:
    id = job.payload["id"]
    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        row = db.execute("SELECT input FROM reports WHERE id = %s AND result IS NULL", [id]).fetchone()
        if row is None:
            return  # An earlier delivery has finished the report, or the report was deleted.
        try:
            result = str(sum(map(int, row[0].split())))  # your work
        except Exception as error:
            db.execute("UPDATE reports SET error = %s WHERE id = %s AND result IS NULL", [repr(error), id])
            raise
        db.execute("UPDATE reports SET result = %s, error = NULL WHERE id = %s AND result IS NULL", [result, id])


if __name__ == "__main__":
    worker = tierq.Worker(tierq.Client(), "reports", group="workers")
    worker.kind("report")(make_report)
    worker.run()
