"""producer.py QUEUE was written for the release 21f3e6c. DO NOT EDIT: if it fails, the package has broken its users."""

import asyncio
import sys
from datetime import datetime, timedelta, timezone

import tierq

queue = sys.argv[1]

with tierq.Client(timeout=timedelta(minutes=1)) as tq:
    tq.call("QueueService", "CreateQueue", {"name": queue, "options": {"maxBodyBytes": 1000}}, idempotent=True)
    group = {"queue": queue, "name": "workers", "config": {"delaysMs": [1], "fair": True}}
    tq.call("GroupService", "CreateGroup", group, idempotent=True)

    options: tierq.MessageOptions = {"key": "schlüssel", "dedup_id": "ada", "priority": 3, "headers": {"lang": b"en"}}
    first: tierq.Published = tq.enqueue(queue, "greet", {"to": "ada"}, **options)
    again = asyncio.run(tq.enqueue_async(queue, "greet", {"to": "ada"}, **options))
    print("stored", first.id.removeprefix(queue), first.partition, first.address)
    print("duplicate", again.duplicate and again.id == first.id)

    tq.enqueue(queue, "greet", {"to": "delayed"}, delay=0.05, ttl=3600)
    tq.enqueue(queue, "greet", {"to": "due"}, due=datetime.now(timezone.utc) + timedelta(milliseconds=50))
    tq.publish(queue, tierq.Message(b'{"to": "raw"}', headers={"kind": "greet"}))
    outcomes = ["fail", "retry", "hold", "release", "reject"]
    print("batch", len(tq.publish(queue, [tierq.Message.job("end", outcome, key=outcome) for outcome in outcomes])))

    try:
        tq.publish(queue, [tierq.Message.job("greet", {"to": "small"}), tierq.Message("x" * 2000)])
    except tierq.BatchError as error:
        print("results", *(result.code if isinstance(result, tierq.Error) else "stored" for result in error.results))
    try:
        tq.enqueue("missing", "greet")
    except tierq.Error as error:
        print("refused", error.code, error.effect, error.error_class)
