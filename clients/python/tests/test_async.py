"""The same guarantees on each asynchronous library."""

import asyncio
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import asyncpg
import psycopg
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from support import raises

import holdfast_client
from holdfast_client import UNAUTHENTICATED, Event, NewEvent, StepCall, StepRefusedError, aio
from holdfast_client.testing import published_async

EVENT = Event("t", "e", 1, "m")
TABLES = ("item", "holdfast_idempotency_record", "holdfast_outbox", "holdfast_fence")
KINDS = ["asyncpg", "psycopg", "session-asyncpg", "session-psycopg", "core-asyncpg", "session-aiosqlite"]

pytestmark = pytest.mark.parametrize(
    ("kind", "stack"),
    [(kind, "plain-sqlite3" if "sqlite" in kind else "plain-psycopg") for kind in KINDS],
    indirect=["stack"],
)


@asynccontextmanager
async def connect(kind, stack):
    layer, _, driver = kind.rpartition("-")
    if layer:
        url = stack.place.replace(stack.place.partition(":")[0], f"postgresql+{driver}", 1)
        url = f"sqlite+aiosqlite:///{stack.place}" if driver == "aiosqlite" else url
        engine = create_async_engine(url, poolclass=sqlalchemy.NullPool)
        async with AsyncSession(engine) if layer == "session" else engine.connect() as db:
            yield db
    elif driver == "asyncpg":
        async with asyncpg.create_pool(stack.place, min_size=1) as pool, pool.acquire() as db:
            yield db
    else:
        async with await psycopg.AsyncConnection.connect(stack.place, autocommit=True) as db:
            yield db


@asynccontextmanager
async def transaction(kind, stack):
    async with connect(kind, stack) as db, db.begin() if "-" in kind else db.transaction():
        yield db


async def insert(kind, db, id):
    text = f"insert into item (id) values ({id})"
    await db.execute(sqlalchemy.text(text) if "-" in kind else text)


def test_publishes_many_events_in_order(kind, stack):
    async def main():
        async with transaction(kind, stack) as db:
            events = [NewEvent("e", n, key="k", delay_ms=60_000 * (n > 2)) for n in range(5)]
            await aio.publish_many(db, "t", events, order="commit")
            await aio.publish(db, "t", "e", 5, key="k", delay_ms=60_000)

    asyncio.run(main())
    payloads = stack.sql("select payload from holdfast_outbox order by sequence")
    assert payloads == [(f'{{"type":"e","data":{n}}}',) for n in range(3)]
    assert stack.counts("holdfast_outbox_later") == [3]


def test_async_calls_commit_and_roll_back_with_the_callers_transaction(kind, stack):
    async def write(db):
        await aio.publish(db, "t", "e", {"a": "%s?"}, key="k", order="commit")
        await aio.check_fence(db, SimpleNamespace(name="r", token=2**62, holder="h"))
        assert await aio.handle(db, EVENT, lambda _: insert(kind, db, 1), consumer="c")
        assert not await aio.handle(db, EVENT, lambda _: insert(kind, db, 2), consumer="c")

    async def main():
        with suppress(KeyError):
            async with transaction(kind, stack) as db:
                await write(db)
                await aio.publish(db, "t", "later", 1, key="k", delay_ms=2**35)
                assert [event.type for event in await published_async(db)] == ["e", "later"]
                raise KeyError
        assert stack.counts(*TABLES) == [0, 0, 0, 0]
        async with transaction(kind, stack) as db:
            await write(db)
            await aio.migrate(db)
            with raises("UNSUPPORTED", "holdfast_client.aio"):
                holdfast_client.publish(db, "t", "e", 1, key="k")
            if "-" in kind:
                await db.run_sync(holdfast_client.publish, "t", "e", 1, key="k")
        assert stack.counts(*TABLES) == [1, 1, 2 if "-" in kind else 1, 1]
        if "-" not in kind:
            async with connect(kind, stack) as db:
                with raises("UNSUPPORTED", "autocommit"):
                    await aio.publish(db, "t", "e", 1, key="k")

    asyncio.run(main())


def test_failed_or_cancelled_work_is_rolled_back(kind, stack):
    async def main():
        async def cancelled(_):
            await insert(kind, db, 2)
            raise asyncio.CancelledError

        async def hides_failure(_):
            with suppress(Exception):
                await insert(kind, db, 1)

        async with transaction(kind, stack) as db:
            await insert(kind, db, 1)
            with pytest.raises(asyncio.CancelledError):
                await aio.handle(db, EVENT, cancelled, consumer="c")
            if "sqlite" not in kind:
                with raises("TRANSACTION_ABORTED"):
                    await aio.handle(db, EVENT, hides_failure, consumer="c")

    asyncio.run(main())
    assert stack.counts(*TABLES) == [1, 0, 0, 0]


def test_a_service_runs_concurrent_duplicates_once(kind, stack):
    service = aio.Service("test", lambda: connect(kind, stack), token=UNAUTHENTICATED)

    @service.step("a")
    async def step(db, input, _):
        await insert(kind, db, input)
        if input == 2:
            raise StepRefusedError("no")
        return input

    @step.compensate
    async def compensate(db, _, context):
        await insert(kind, db, 10 + context.forward)

    @service.on("t", "e")
    async def handle(db, _):
        await insert(kind, db, 3)

    async def main():
        steps = [service.run_step("a", StepCall("s", "a", "do", 1), 1) for _ in range(3)]
        assert sorted(outcome.kind for outcome in await asyncio.gather(*steps)) == [
            "done",
            "repeated",
            "repeated",
        ]
        assert sorted(await asyncio.gather(*(service.handle_event(EVENT) for _ in range(2)))) == [False, True]
        for repeated in (False, True):
            with raises("STEP_REFUSED") as caught:
                await service.run_step("a", StepCall("s", "b", "do", 1), 2)
            assert caught.value.repeated == repeated
        await service.run_step("a", StepCall("s", "a", "compensate", 2, applied=True))

    asyncio.run(main())
    assert stack.sql("select id from item order by id") == [(1,), (3,), (11,)]
