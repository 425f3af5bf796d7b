"""Publishes jobs from standard input, one JSON object with an "id" on each line."""

import itertools
import json
import os
import sys
import time

import grpc

from tierq.v1 import tierq_pb2 as pb
from tierq.v1.tierq_pb2_grpc import QueueServiceStub

FINAL = {"INVALID_ARGUMENT", "NOT_FOUND", "UNAUTHENTICATED", "PERMISSION_DENIED"}
queues = QueueServiceStub(grpc.insecure_channel(os.environ.get("TIERQ_ADDR", "localhost:7188")))


def publish(queue: str, lines: tuple[str, ...]) -> None:
    # The dedup id makes a repeat safe, also if the first try has stored the message.
    messages = [pb.OutMessage(body=line.encode(), dedup_id=str(json.loads(line)["id"]).encode()) for line in lines]
    give_up = time.monotonic() + 120  # The queue remembers dedup ids for 5 minutes.
    while time.monotonic() < give_up:
        try:
            answer = queues.Publish(pb.PublishRequest(queue=queue, messages=messages), timeout=10)
            refused = [result.text for result in answer.results if result.code]
            if not refused:
                return
            print(refused[0], file=sys.stderr)
        except grpc.RpcError as error:
            if error.code().name in FINAL:
                raise
            print(error.details(), file=sys.stderr)
        time.sleep(0.5)
    sys.exit("some jobs may not be stored")


for batch in itertools.batched(filter(None, map(str.strip, sys.stdin)), 100):
    publish(sys.argv[1], batch)
