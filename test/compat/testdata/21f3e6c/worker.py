"""worker.py QUEUE was written for the release 21f3e6c. DO NOT EDIT: if it fails, the package has broken its users."""

import sys
from datetime import datetime, timezone

import tierq

queue = sys.argv[1]
worker = tierq.Worker(tierq.Client(), queue, group="workers", concurrency=4, lease=120, drain=20, consumer="released")
seen: set[str] = set()


def say(*words: object) -> None:
    sys.stdout.write(" ".join(map(str, words)) + "\n")


@worker.kind("greet", timeout=90)
async def greet(job: tierq.Job) -> None:
    assert job.published_at < datetime.now(timezone.utc)
    say(job.kind, job.id.removeprefix(queue), job.payload["to"], job.priority, job.key, job.headers.get("lang", "-"))


@worker.kind("end")
def end(job: tierq.Job) -> None:
    job.raise_if_cancelled()
    say(job.payload, "attempt", job.attempt, "after a failure" if "busy" in job.last_failure else "")
    if job.id not in seen:
        seen.add(job.id)
        raise {
            "fail": RuntimeError("busy"),
            "retry": tierq.Retry(0.05, "busy"),
            "hold": tierq.Hold(0.05, "key"),
            "release": tierq.Release(),
            "reject": tierq.Reject("hopeless"),
        }[job.payload]


worker.run()
say("stopped")
