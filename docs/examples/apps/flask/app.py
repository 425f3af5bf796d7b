import os

import tierq
import tierq.flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from flask import Flask, request


class Base(DeclarativeBase):
    pass


class Invoice(Base):
    __tablename__ = "invoices"
    order_id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)
    amount: Mapped[int]


app = Flask(__name__)
app.config["SQLALCHEMY_DATABASE_URI"] = os.environ["DATABASE_URL"].replace("postgresql:", "postgresql+psycopg:", 1)
app.config["SQLALCHEMY_ENGINE_OPTIONS"] = {"pool_size": 8}
db = SQLAlchemy(app, model_class=Base)

tq = tierq.Client()
tq.ensure_queue("flask", lazy=True)
tq.ensure_group("flask", "invoices", lease=5, backoff=0.2, max_attempts=10, lazy=True)
worker = tierq.Worker(tq, "flask", group="invoices", concurrency=8)
tierq.flask.install(app, worker)


@worker.kind("invoice")
def invoice(job: tierq.Job) -> None:
    db.session.merge(Invoice(order_id=job.payload["id"], amount=job.payload["amount"]))
    db.session.flush()
    if job.payload["amount"] < 0:
        raise tierq.Reject("the amount is negative")  # The end of the job's application context rolls back.
    db.session.commit()


@app.post("/orders")
def create_order() -> tuple[str, int]:
    order = request.get_json()
    tq.enqueue("flask", "invoice", {"id": order["id"], "amount": order["amount"]}, dedup_id=str(order["id"]))
    return "", 202


@app.get("/healthz")
def health() -> str:
    return "ok"


@app.cli.command("create-tables")
def create_tables() -> None:
    db.create_all()
