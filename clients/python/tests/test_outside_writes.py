"""A function writes on another connection of its own pool."""

import asyncio
import contextvars
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from typing import Any

import asyncpg
import psycopg
import psycopg_pool
import pytest
import sqlalchemy
from conftest import Stack
from django.db import connections
from libraries import ASYNC, Library
from sqlalchemy import orm, text
from support import TOKEN, on, raises
from test_wrong_structs import idl

from holdfast_client import Service, StepCall, StepRefusedError, aio, once, outside
from holdfast_client._coroutines import enter, run_blocking, settle

CALL = StepCall("s", "debit", "do", 1)
INSERT = text("insert into item (id) values (1)")


def url_of(stack):
    return sqlalchemy.make_url(stack.place).set(drivername="postgresql+psycopg")


@pytest.fixture
def engine(stack):
    engine = sqlalchemy.create_engine(url_of(stack))
    yield engine
    engine.dispose()


@on("session-psycopg")
@pytest.mark.parametrize(
    "write", [INSERT, text("/* a */ with one as (select 1 as id) insert into item (id) select id from one")]
)
def test_a_write_through_another_session_is_refused(stack, engine, write):
    def debit(*_):
        with orm.Session(engine.execution_options(logging_token="other")) as other:
            other.execute(write)
            other.commit()

    service = Service("test", orm.sessionmaker(engine), token=TOKEN)
    service.step("debit")(debit)
    with raises("UNSUPPORTED", "outside the transaction"):
        service.run_step("debit", CALL)
    with orm.Session(engine) as session, raises("UNSUPPORTED", "outside the transaction"):
        once(session, "k", debit, scope="tests")
    assert stack.counts("item") == [0]


@on("session-psycopg")
def test_reads_and_a_second_engine_work_and_so_does_the_engine_afterwards(stack, engine):
    audit = sqlalchemy.create_engine(url_of(stack), poolclass=sqlalchemy.NullPool)
    service = Service("test", orm.sessionmaker(engine), token=TOKEN)

    @service.step("debit")
    def debit(*_):
        with engine.begin() as other, audit.begin() as second:
            other.execute(text("with a as (select '; delete from item') select * from item for update"))
            second.execute(INSERT)
        raise RuntimeError("declined")

    with pytest.raises(RuntimeError, match="declined"):
        service.run_step("debit", CALL)
    with engine.begin() as later:
        later.execute(text("insert into item (id) values (2)"))
    assert stack.counts("item") == [2]


@on("session-psycopg")
def test_a_global_session_that_the_service_uses_is_part_of_its_transaction(stack, engine):
    session = orm.scoped_session(orm.sessionmaker(engine))
    service = Service("test", session, token=TOKEN)
    service.step("debit")(lambda *_: session.execute(INSERT).rowcount)
    service.run_step("debit", CALL)
    assert stack.counts("item") == [1]


POOLED = ["session", "core", "psycopg", *ASYNC]
CREDIT = """create or replace function credit(n int) returns int language sql
    as 'insert into item (id) values (n) returning id'"""
postgres = pytest.mark.parametrize("stack", ["plain-psycopg"], indirect=True)


@postgres
@pytest.mark.parametrize("place", ["once", "event", "do", "compensate"])
@pytest.mark.parametrize("name", POOLED)
def test_an_existing_handler_may_read_through_the_pool_but_write_only_outside(stack, name, place, caplog):
    library = Library(name, place, stack, pool_size=2)
    stack.sql(CREDIT)

    async def handler(text):
        async with library.transaction() as own:
            await library.execute(own, text)

    async def work(db):
        await handler("select md5('insert into item'), count(*) from item")
        for write in ("insert into item (id) values (1)", "select credit(2)"):
            with raises("UNSUPPORTED", "outside the transaction"):
                await handler(write)
        with suppress(Exception):
            async with library.transaction() as own:
                with raises("UNSUPPORTED"):  # and the application commits nevertheless
                    await library.execute(own, "select credit(3)")
        with outside():
            await handler("insert into item (id) values (4)")
        await library.insert(db, 5)
        raise RuntimeError("declined")

    async def body():
        with pytest.raises(RuntimeError, match="declined"):
            await library.run(work)
        await handler("select credit(6)")

    library.test(body)
    assert library.ids() == [4, 6]
    assert caplog.text.count("refused a write") == 3


@postgres
@pytest.mark.parametrize("autocommit", [False, True])
def test_every_route_through_the_pool_of_psycopg_is_refused_and_another_pool_works(stack, autocommit):
    stack.sql(CREDIT)
    insert, options = (
        "insert into item (id) values (1)",
        {"min_size": 2, "kwargs": {"autocommit": autocommit}},
    )

    def copy(own):
        with own.cursor().copy("copy item (id) from stdin") as rows:
            rows.write_row([1])

    routes = [
        lambda own: own.cursor().executemany(insert, [()]),
        lambda own: psycopg.ClientCursor(own).execute(query=insert.encode()),
        lambda own: own.execute(psycopg.sql.SQL("delete from {}").format(psycopg.sql.Identifier("item"))),
        lambda own: own.execute(t"insert into item (id) values ({1})"),
        lambda own: list(own.cursor().stream("select credit(1)")),
        lambda own: own.execute('select "credit"(%(n)s)', {"n": 1}),
        lambda own: own.execute(f"do $$ begin {insert}; end $$"),
        copy,
    ]
    with (
        psycopg_pool.ConnectionPool(stack.place, **options) as pool,
        psycopg_pool.ConnectionPool(stack.place, min_size=1) as audit,
    ):
        service = Service("test", lambda: pool.connection(), token=TOKEN)

        @service.step("debit")
        def debit(*_):
            for route in routes:
                own = pool.getconn()
                with raises("UNSUPPORTED", "outside the transaction"):
                    route(own)
                own.commit()
                pool.putconn(own)
            with audit.connection() as other:
                other.execute("insert into item (id) values (2)")

        service.run_step("debit", CALL)
    assert stack.sql("select id from item") == [(2,)]


@postgres
def test_every_route_through_the_pool_of_asyncpg_is_refused(stack):
    stack.sql(CREDIT)
    insert = "insert into item (id) values (1)"

    async def main():
        async with asyncpg.create_pool(stack.place, min_size=2, max_size=2) as pool:
            service = aio.Service("test", pool.acquire, token=TOKEN)

            async def prepared():
                async with pool.acquire() as own:
                    await (await own.prepare(insert)).fetch()

            @service.step("debit")
            async def debit(*_):
                assert await pool.fetchval("select md5('')")
                for route in (
                    lambda: pool.execute(insert),
                    lambda: pool.executemany(insert, [()]),
                    lambda: pool.fetchval("select credit($1)", 1),
                    lambda: pool.copy_records_to_table("item", records=[(1, 0, 0)]),
                    prepared,
                ):
                    with raises("UNSUPPORTED", "outside the transaction"):
                        await route()

            await service.run_step("debit", CALL)

    asyncio.run(main())
    assert stack.counts("item") == [0]


@postgres
@pytest.mark.parametrize("name", ["django", "psycopg", "async-session", "asyncpg"])
def test_a_write_of_another_task_or_thread_is_sent_afterwards_unless_the_step_waits_for_it(stack, name):
    library, errors = Library(name, "do", stack, pool_size=3), []
    stack.sql(CREDIT)

    async def write(text, has_begun):
        try:
            async with library.transaction() as own:
                has_begun.set()
                await library.execute(own, text)
        except Exception as error:
            errors.append(error.code)
        finally:
            if name == "django":
                connections.close_all()

    async def start(text):
        """Returns a function that waits for the write."""
        if library.is_async:
            task = asyncio.create_task(write(text, has_begun := asyncio.Event()))
            await has_begun.wait()
            await asyncio.sleep(0.05)
            return lambda: task
        run, has_begun = contextvars.copy_context().run, threading.Event()
        thread = threading.Thread(target=run, args=[library.function(write), text, has_begun])
        thread.start()
        has_begun.wait()
        thread.join(0.05)
        return thread.join

    async def body():
        waits = []

        async def logs(db):
            waits.extend([await start("insert into item (id) values (1)"), await start("select credit(2)")])
            assert library.ids() == []

        async def awaits(db):
            for wait in [await start("insert into item (id) values (3)"), await start("select credit(4)")]:
                await settle(wait())

        await library.run(logs, "logs")
        for wait in waits:
            await settle(wait())
        await library.run(awaits, "awaits")

    library.test(body)
    assert (library.ids(), errors) == ([1, 2], ["UNSUPPORTED"] * 2)


@pytest.mark.parametrize(
    ("stack", "name"),
    [*(("plain-psycopg", name) for name in [*POOLED, "psycopg2"]), ("plain-sqlite3", "sqlite3")],
    indirect=["stack"],
)
def test_service_transaction_joins_a_step_and_commits_by_itself_elsewhere(stack, name):
    library = Library(name, "do", stack)

    async def body():
        service = library.api.Service("test", library.connect, token=TOKEN)

        @asynccontextmanager
        async def transaction():
            async with AsyncExitStack() as blocks:
                yield await enter(blocks, service.transaction(), library.is_async)

        async def handler(id, fails=False):
            async with transaction() as db:
                await library.insert(db, id)
                if fails:
                    raise RuntimeError("declined")

        async def step(db, id, context):
            await handler(id)
            with pytest.raises(RuntimeError):
                await handler(id + 1, fails=True)
            if id == 20:
                raise RuntimeError("declined")

        service.step("debit")(library.function(step))
        await handler(1)
        with pytest.raises(RuntimeError):
            await handler(2, fails=True)
        for _ in range(2):
            await settle(service.run_step("debit", CALL, 10))
            async with transaction() as db:
                await library.once(db, "key", lambda: handler(30))
        with pytest.raises(RuntimeError):
            await settle(service.run_step("debit", StepCall("other", "debit", "do", 1), 20))

    library.test(body)
    assert library.ids() == [1, 10, 30]


@postgres
def test_a_raw_connection_of_the_engine_may_read_but_not_write(stack: Stack, engine: Any) -> None:
    def work() -> None:
        db.connection.cursor().execute("insert into item (id) values (1)")
        with closing(engine.raw_connection()) as raw:
            raw.cursor().execute("select md5('')")
            with raises("UNSUPPORTED", "outside the transaction"):
                raw.cursor().execute("insert into item (id) values (2)")
            raw.commit()

    with engine.begin() as db:
        once(db, "k", work, scope="tests")
    assert stack.sql("select id from item") == [(1,)]


@postgres
@pytest.mark.parametrize("name", ["psycopg", "async-psycopg", "asyncpg"])
def test_a_cursor_on_the_server_may_read_but_not_call_a_function_that_writes(stack: Stack, name: str) -> None:
    library = Library(name, "do", stack, pool_size=2)
    stack.sql(CREDIT)

    async def read(query: str, method: str) -> None:
        async with library.transaction() as own, AsyncExitStack() as blocks:
            if name == "asyncpg":
                cursor = await own.cursor(query)
            else:
                cursor = await enter(blocks, own.cursor("named"), library.is_async)
                await settle(cursor.execute(query))
            arguments = [1] if method in ("fetch", "forward", "scroll") else []
            await settle(getattr(cursor, method)(*arguments))

    async def work(db: object) -> None:
        iterate = "__anext__" if library.is_async else "__next__"
        of_psycopg = ["fetchone", "fetchmany", "fetchall", "scroll", iterate]
        for method in ["fetch", "fetchrow", "forward"] if name == "asyncpg" else of_psycopg:
            await read("select md5('')", method)
            with raises("UNSUPPORTED", "outside the transaction"):
                await read("select credit(1)", method)

    library.test(lambda: library.run(work))
    assert library.ids() == []


@postgres
@pytest.mark.parametrize("wrapper", [None, idl.OutOfStock(), StepRefusedError("internal")])
def test_the_caller_learns_of_a_refused_write_even_if_a_handler_wraps_it(
    stack: Stack, engine: Any, wrapper: Exception | None
) -> None:
    service = Service("test", engine.connect, token=TOKEN)

    @service.step("debit")
    def debit(*_: object) -> None:
        try:
            with engine.begin() as own:
                own.execute(INSERT)
        except Exception as error:
            raise wrapper or error from None

    headers = {"authorization": f"Bearer {TOKEN}", "content-type": "application/json"}
    headers |= {"holdfast-saga": "s", "holdfast-step": "s", "holdfast-phase": "do", "holdfast-epoch": "1"}
    status, _, body = run_blocking(service._respond("POST", "/steps/debit", headers.get, b"null"))
    assert (status, b"outside the transaction" in body) == (500, True)


@postgres
@pytest.mark.parametrize("name", POOLED)
def test_service_transaction_joins_once_on_a_connection_of_its_pool(stack: Stack, name: str) -> None:
    library = Library(name, "once", stack)

    async def body() -> None:
        service = library.api.Service("test", library.connect, token=TOKEN)

        async def handler(id: int, fails: bool = False) -> None:
            async with AsyncExitStack() as blocks:
                await library.insert(await enter(blocks, service.transaction(), library.is_async), id)
                if fails:
                    raise RuntimeError("declined")

        async def commits(db: object) -> None:
            await handler(1)
            with pytest.raises(RuntimeError):
                await handler(2, fails=True)

        async def fails(db: object) -> None:
            await handler(3)
            raise RuntimeError("declined")

        await library.run(commits, "commits")
        with pytest.raises(RuntimeError):
            await library.run(fails, "fails")

    library.test(body)
    assert library.ids() == [1]


@postgres
def test_service_transaction_joins_a_step_in_a_thread_that_has_its_context(stack: Stack, engine: Any) -> None:
    service = Service("test", engine.connect, token=TOKEN)

    def handler() -> None:
        with service.transaction() as db:
            db.execute(INSERT)

    @service.step("debit")
    def debit(*_: object) -> None:
        with ThreadPoolExecutor(1) as executor:
            executor.submit(contextvars.copy_context().run, handler).result()
        raise RuntimeError("declined")

    with pytest.raises(RuntimeError, match="declined"):
        service.run_step("debit", CALL)
    assert stack.counts("item") == [0]
