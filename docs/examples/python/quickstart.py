import tierq

tq = tierq.Client()
tq.ensure_queue("mail", lazy=True)
worker = tierq.Worker(tq, "mail", concurrency=16)


@worker.kind("welcome")
def welcome(job: tierq.Job) -> None:
    print("welcome,", job.payload["to"], flush=True)


if __name__ == "__main__":
    tq.enqueue("mail", "welcome", {"to": "ada"})
    worker.run()  # until SIGINT or SIGTERM
