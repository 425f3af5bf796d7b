import tierq
from django.db import transaction

from .models import Invoice, Order

tq = tierq.Client()
tq.ensure_queue("django", lazy=True)
tq.ensure_group("django", "invoices", lease=5, backoff=0.2, max_attempts=10, lazy=True)
worker = tierq.Worker(tq, "django", group="invoices", concurrency=8)


@worker.kind("invoice")
def invoice(job: tierq.Job) -> None:
    order = Order.objects.get(id=job.payload["id"])
    with transaction.atomic():
        Invoice.objects.get_or_create(order=order, defaults={"amount": order.amount})
        if order.amount < 0:
            raise tierq.Reject("the amount is negative")
