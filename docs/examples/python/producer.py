"""producer.py QUEUE enqueues jobs from standard input, one JSON object with an "id" on each line."""

import itertools
import json
import sys

import tierq

payloads = (json.loads(line) for line in sys.stdin if line.strip())
jobs = (tierq.Message.job("resize", payload, dedup_id=str(payload["id"])) for payload in payloads)

with tierq.Client() as tq:
    while batch := list(itertools.islice(jobs, 100)):
        tq.publish(sys.argv[1], batch)
