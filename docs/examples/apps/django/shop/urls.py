import json

from django.db import transaction
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django.views.decorators.http import require_POST
from tierq.django import enqueue_on_commit

from .jobs import tq
from .models import Order


@require_POST
@transaction.atomic
def create_order(request: HttpRequest) -> HttpResponse:
    fields = json.loads(request.body)
    order, _ = Order.objects.get_or_create(id=fields["id"], defaults={"amount": fields["amount"]})
    enqueue_on_commit(tq, "django", "invoice", {"id": order.id}, dedup_id=str(order.id))
    return HttpResponse(status=202)


urlpatterns = [path("orders", create_order), path("healthz", lambda _: HttpResponse("ok"))]
