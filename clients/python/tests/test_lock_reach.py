"""A lock reaches the transactions that are open in its block, and the work that its block has started."""

import asyncio
import contextvars
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import Any

import psycopg_pool
import pytest
import sqlalchemy
from conftest import Stack
from django.db import connections
from libraries import ASYNC, Library
from serving import Served
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import create_async_engine
from support import raises
from test_fences import Bank, expire, postgres
from test_outside_writes import url_of

from holdfast_client import LockLostError, LockNotAcquiredError, _holding, check_fence, outside
from holdfast_client._coroutines import settle
from holdfast_client.client import AsyncClient

POOLED = ["session", "core", "psycopg", *ASYNC]


class Base(orm.DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "item"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    n: orm.Mapped[int] = orm.mapped_column(default=0)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    with closing(Served(tmp_path_factory.mktemp("served"))) as server:
        yield server


@pytest.fixture
def engine(stack: Stack) -> Iterator[sqlalchemy.Engine]:
    engine = sqlalchemy.create_engine(
        f"sqlite:///{stack.place}" if stack.driver == "sqlite3" else url_of(stack)
    )
    yield engine
    engine.dispose()


@pytest.fixture
def pool(stack: Stack) -> Iterator[psycopg_pool.ConnectionPool]:
    with psycopg_pool.ConnectionPool(stack.place, min_size=3, kwargs={"options": "-c lock_timeout=9s"}) as it:
        yield it


def is_free(stack: Stack, server: Served) -> bool:
    """Takes the lock and releases it, as another process would."""

    def take() -> bool:
        with stack.connect() as db, server.client(fence=db) as client:
            with suppress(LockNotAcquiredError), client.lock("account", wait_timeout_ms=0):
                return True
        return False

    return contextvars.Context().run(take)


@pytest.mark.parametrize("stack", ["plain-psycopg", "plain-sqlite3"], indirect=True)
def test_loses_no_update_that_a_session_flushes_after_the_block(
    stack: Stack, server: Served, engine: sqlalchemy.Engine
) -> None:
    def increment(_: int) -> None:
        with orm.Session(engine) as session, session.begin():
            with client.lock("account"):
                session.get(Item, 1).n += 1
            time.sleep(0.1)

    stack.sql("insert into item (id) values (1)")
    with server.client(fence=engine) as client, ThreadPoolExecutor(4) as threads:
        list(threads.map(increment, range(4)))
    assert stack.sql("select n from item") == [(4,)]


@postgres
@pytest.mark.parametrize("name", ["django", *POOLED])
@pytest.mark.parametrize("read", ["before", "inside"])
def test_an_open_transaction_keeps_the_lock_until_it_ends(
    stack: Stack, server: Served, name: str, read: str
) -> None:
    library = Library(name, "once", stack, pool_size=2)

    async def body() -> None:
        bank = Bank(library, server)
        with closing(bank.client):
            async with library.transaction() as db:
                if read == "before":
                    await library.execute(db, "select n from item")
                async with bank.lock():
                    if read == "inside":
                        await library.execute(db, "select n from item")
                assert not is_free(stack, server)
                await library.insert(db, 1)
            assert is_free(stack, server)
            async with library.transaction() as db:
                await library.insert(db, 2)

    library.test(body)
    assert library.ids() == [1, 2]


@postgres
def test_a_read_keeps_the_lock_on_a_connection_that_another_context_has_taken(
    stack: Stack, server: Served, pool: psycopg_pool.ConnectionPool
) -> None:
    with server.client(fence=pool) as client, contextvars.Context().run(pool.getconn) as db:
        with client.lock("account"):
            db.execute("select n from item")
        assert not is_free(stack, server)


@postgres
@pytest.mark.parametrize("name", ["session", "async-session"])
@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_session_that_has_sent_nothing_yet_is_fenced(
    stack: Stack, server: Served, name: str, is_replaced: bool
) -> None:
    library = Library(name, "once", stack, pool_size=2)

    async def body() -> None:
        bank = Bank(library, server)
        with closing(bank.client), suppress(sqlalchemy.exc.DBAPIError):
            async with library.transaction() as session:
                with suppress(LockLostError):
                    async with bank.lock():
                        session.add(Item(id=1))
                        if is_replaced:
                            expire(server)
                            assert is_free(stack, server)
                assert is_free(stack, server) == is_replaced

    library.test(body)
    assert library.ids() == ([] if is_replaced else [1])


@postgres
def test_correct_programs_that_read_under_a_lock_still_work(
    stack: Stack, server: Served, pool: psycopg_pool.ConnectionPool, monkeypatch: pytest.MonkeyPatch
) -> None:
    with server.client(fence=pool) as client:
        with pool.connection() as outer:
            outer.execute("select 1")
            for id in (1, 2, 3):
                with client.lock("account") as lock:
                    with pool.connection() as db:
                        stack.insert(db, id)
            with client.lock("account") as lock:
                check_fence(outer, lock)
                stack.insert(outer, 4)
        with pool.connection() as db, client.lock("account"):
            db.execute("set transaction read only")
            db.execute("select n from item")
        with pool.connection() as db, client.lock("account"), db.pipeline():
            db.execute("select n from item")
        with pytest.raises(ZeroDivisionError), pool.connection() as db, client.lock("account"):
            with suppress(Exception):
                db.execute("select 1 / 0")
            raise ZeroDivisionError
        with client.lock("account"), pool.connection() as reader:
            reader.execute("select n from item")
            monkeypatch.setattr(_holding, "RENEWAL_MS", 0)  # the token is due for renewal at each write
            with pool.connection() as db:
                stack.insert(db, 5)
    assert stack.counts("item") == [5]


@postgres
@pytest.mark.parametrize("name", ["django", "psycopg", "async-session", "asyncpg"])
def test_work_that_the_block_has_started_stays_fenced(stack: Stack, server: Served, name: str) -> None:
    library = Library(name, "once", stack, pool_size=2)

    async def insert(id: int) -> None:
        try:
            async with library.transaction() as db:
                await library.insert(db, id)
        finally:
            connections.close_all()

    async def body() -> None:
        async def locked(id: int) -> None:
            async with bank.lock():
                await insert(id)

        async def run(work: Any, id: int) -> None:
            if library.is_async:
                return await asyncio.create_task(work(id), context=inside.copy())
            await settle(threads.submit(inside.copy().run, library.function(work), id).result())

        bank = Bank(library, server)
        with closing(bank.client), ThreadPoolExecutor(1) as threads:
            async with bank.lock():
                inside = contextvars.copy_context()
            await run(insert, 1)
            assert is_free(stack, server)
            with raises("STALE_FENCE"):
                await run(insert, 2)
            await run(locked, 3)
            await insert(4)

    library.test(body)
    assert library.ids() == [1, 3, 4]


@postgres
def test_the_raw_connections_of_an_engine_are_fenced(
    stack: Stack, server: Served, engine: sqlalchemy.Engine
) -> None:
    def raw(id: int) -> None:
        with closing(engine.raw_connection()) as connection:
            connection.cursor().execute(f"insert into item (id) values ({id})")
            connection.commit()

    with server.client(fence=engine) as client, pytest.raises(LockLostError), client.lock("account"):
        raw(1)
        expire(server)
        assert is_free(stack, server)
        with raises("STALE_FENCE"):
            raw(2)
        with raises("STALE_FENCE"), engine.begin() as db:
            db.connection.cursor().execute("insert into item (id) values (3)")
        with outside():
            raw(4)
    assert stack.sql("select id from item order by id") == [(1,), (4,)]


@postgres
def test_an_asynchronous_engine_on_psycopg_is_fenced_on_both_levels(stack: Stack, server: Served) -> None:
    async def main() -> None:
        async with server.client(AsyncClient, fence=engine) as client:
            with pytest.raises(LockLostError):
                async with client.lock("account"):
                    async with engine.begin() as db:
                        await db.exec_driver_sql("insert into item (id) values (1)")
                        assert await (await db.stream(sqlalchemy.text("select abs(id) from item"))).all()
                    expire(server)
                    assert is_free(stack, server)
                    with raises("STALE_FENCE"):
                        async with engine.begin() as db:
                            raw = (await db.get_raw_connection()).driver_connection
                            await raw.execute("insert into item (id) values (2)")
        await engine.dispose()

    engine = create_async_engine(url_of(stack))
    asyncio.run(main())
    assert stack.sql("select id from item") == [(1,)]
