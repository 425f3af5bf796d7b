import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import tierq
import tierq.fastapi
from pydantic import BaseModel
from pydantic_core import to_jsonable_python
from sqlalchemy import text
from sqlalchemy.ext.asyncio import create_async_engine

from fastapi import FastAPI

INSERT = text("INSERT INTO invoices VALUES (:id, :amount) ON CONFLICT DO NOTHING")


class Order(BaseModel):
    id: int
    amount: int


engine = create_async_engine(os.environ["DATABASE_URL"].replace("postgresql:", "postgresql+psycopg:", 1), pool_size=8)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    yield
    await engine.dispose()  # The worker has drained by now.


app = FastAPI(lifespan=lifespan)

tq = tierq.Client(encoder=to_jsonable_python)
tq.ensure_queue("fastapi", lazy=True)
tq.ensure_group("fastapi", "invoices", lease=5, backoff=0.2, max_attempts=10, lazy=True)
worker = tierq.Worker(tq, "fastapi", group="invoices", concurrency=8)
tierq.fastapi.install(app, worker)


@worker.kind("invoice", validator=Order.model_validate)
async def invoice(job: tierq.Job[Order]) -> None:
    async with engine.begin() as connection:
        await connection.execute(INSERT, job.payload.model_dump())
        if job.payload.amount < 0:
            raise tierq.Reject("the amount is negative")


@app.post("/orders", status_code=202)
async def create_order(order: Order) -> dict[str, str]:
    stored = await tq.enqueue_async("fastapi", "invoice", order, dedup_id=str(order.id))
    return {"job": stored.id}
