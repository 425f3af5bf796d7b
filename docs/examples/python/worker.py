"""worker.py QUEUE GROUP runs the jobs of producer.py, and prints the id of each finished job."""

import asyncio
import sys

import tierq

worker = tierq.Worker(tierq.Client(), sys.argv[1], group=sys.argv[2], concurrency=16)


@worker.kind("resize")
async def resize(job: tierq.Job) -> None:
    await asyncio.sleep(job.payload.get("seconds", 0))
    print(job.payload["id"], flush=True)


worker.run()
