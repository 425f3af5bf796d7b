"""Works on jobs. A job takes its "seconds", and prints its "id"."""

import json
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait

import grpc

from tierq.v1 import tierq_pb2 as pb
from tierq.v1.tierq_pb2_grpc import GroupServiceStub

FINAL = {"INVALID_ARGUMENT", "NOT_FOUND", "UNAUTHENTICATED", "PERMISSION_DENIED"}
LEASE_MS = 10_000
queue, group = sys.argv[1:]
groups = GroupServiceStub(grpc.insecure_channel(os.environ.get("TIERQ_ADDR", "localhost:7188")))


def handle(body: bytes) -> None:
    job = json.loads(body)
    time.sleep(job.get("seconds", 0))
    sys.stdout.write(f"{job['id']}\n")
    sys.stdout.flush()


def call[R](method: Callable[..., R], request: Callable[..., object], **fields: object) -> R | None:
    try:
        return method(request(queue=queue, group=group, forward=True, **fields), timeout=10)
    except grpc.RpcError as error:
        if error.code().name in FINAL:
            raise
        print(error.details(), file=sys.stderr)  # A message that is not acked comes again.
        time.sleep(0.5)
        return None


pool = ThreadPoolExecutor(16)
while True:
    answer = call(groups.Receive, pb.ReceiveRequest, max_messages=16, wait_ms=5000, lease_ms=LEASE_MS)
    jobs = {pool.submit(handle, m.body): m.receipt for m in (answer.messages if answer else [])}
    while wait(jobs, timeout=LEASE_MS / 3000).not_done:
        call(groups.Extend, pb.ExtendRequest, receipts=jobs.values(), lease_ms=LEASE_MS)
    if done := [receipt for job, receipt in jobs.items() if not job.exception()]:
        call(groups.Ack, pb.AckRequest, receipts=done)
    for job, receipt in jobs.items():
        if failure := job.exception():
            call(groups.Nack, pb.NackRequest, receipts=[receipt], reason=ascii(failure)[:255])
