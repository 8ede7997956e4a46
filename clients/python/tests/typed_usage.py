"""Sample user code for mypy and pyright.

Each `type: ignore` asserts a type error, because both tools report an unnecessary one.
"""

import sqlite3
from contextlib import closing
from datetime import datetime
from decimal import Decimal
from typing import Any, TypedDict
from uuid import uuid4

import psycopg
from django.db import connection
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker
from sqlalchemy.orm import Session, sessionmaker

from holdfast_client import (
    UNAUTHENTICATED,
    Event,
    ExternalContext,
    Service,
    StepContext,
    WorkFailedError,
    aio,
    check_fence,
    handle,
    once,
    publish,
    submit,
)
from holdfast_client.client import AsyncClient, Client, Step, Tcc
from holdfast_client.testing import published

client, async_client = Client(), AsyncClient()
service = Service("a", sessionmaker(), token=UNAUTHENTICATED)
plain_service = Service("a", lambda: closing(sqlite3.connect("a.db")), token=UNAUTHENTICATED)
async_service = aio.Service("a", async_sessionmaker(), token=UNAUTHENTICATED)


@service.step("reserve")
def reserve(session: Session, input: Any, context: StepContext) -> int:
    return context.epoch


@reserve.compensate
def release(session: Session, input: Any, context: StepContext) -> None: ...


@service.external_step("charge")
def charge(input: Any, context: ExternalContext) -> str:
    return context.idempotency_key


@charge.compensate
def void(input: Any, context: ExternalContext) -> str:
    return context.step_idempotency_key


@async_service.on("orders", "placed")
async def placed(session: AsyncSession, event: Event) -> None: ...


@client.lock("a")
def locked(n: int) -> int:
    return n


@async_client.lock("a")
async def locked_async(n: int) -> int:
    return n


class Order(TypedDict):
    id: str
    cents: int


def right_payloads(session: Session, order: Order, row: dict[str, Any]) -> None:
    publish(session, "t", "e", {"order": order, "rows": [row], "mixed": [1, "a", None]}, key="k")
    publish(session, "t", "e", {"price": Decimal(1), "at": [datetime.now()]}, key=uuid4())
    publish(session, "t", "e", None, key=42)
    submit(session, [Step("a", "b", order, retry={"max_attempts": 3})], id="a", publish_to="t")
    once(session, "k", lambda: order, input=row)


def right(session: Session, file: sqlite3.Connection, pg: psycopg.Connection[Any]) -> str | None:
    for id in (publish(db, "t", "e", {"a": [1]}, key="k") for db in (session, file, file.cursor(), pg)):
        id.upper()
    publish(connection, "t", "e", None, key="k", order="commit")
    handle(session, published(session)[0], lambda event: event.data, consumer="c")
    with client.elect("a") as term:
        check_fence(session, term)
    try:
        client.run([Step("a", "b", locked(1)), Tcc("a", "b")], id=client.next_ids(1)[0])
    except WorkFailedError as failure:
        return failure.reason
    return None


async def right_async(session: AsyncSession, pg: psycopg.AsyncConnection[Any]) -> int:
    await aio.publish(session, "t", "e", 1, key="k")
    async with async_client.lock("a") as lock:
        await aio.check_fence(pg, lock)
    return len(await async_client.run([], id="a")) + await locked_async(1)


async def wrong(session: Session, async_session: AsyncSession) -> None:
    publish("postgres://", "t", "e", 1, key="k")  # type: ignore[arg-type]
    publish(async_session, "t", "e", 1, key="k")  # type: ignore[arg-type]
    await aio.publish(session, "t", "e", 1, key="k")  # type: ignore[arg-type]
    aio.publish(async_session, "t", "e", 1, key="k")  # type: ignore[unused-coroutine]
    publish(session, "t", "e", {1, 2}, key="k")  # type: ignore[arg-type]
    once(session, "k", lambda: Decimal(1))  # type: ignore[arg-type, return-value]
    Step("a", "b", retry={"maxAttempts": 3})  # type: ignore[arg-type]
    publish(session, "t", "e", 1, key=1.5)  # type: ignore[arg-type]
    publish(session, "t", "e", 1)  # type: ignore[call-arg]
    check_fence(session, "a")  # type: ignore[arg-type]
    client.run([("a", "b")], id="a")  # type: ignore[list-item]
    locked("1")  # type: ignore[arg-type]
    async_client.lock("a")(locked)  # type: ignore[arg-type]
    plain_service.step("a")(release)  # type: ignore[arg-type]
    async_service.step("a")(release)  # type: ignore[arg-type]
    service.external_step("a")(release)  # type: ignore[arg-type]
