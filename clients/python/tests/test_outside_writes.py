"""A function writes on another connection of its SQLAlchemy engine."""

import asyncio

import pytest
import sqlalchemy
from sqlalchemy import orm, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from support import TOKEN, on, raises

from holdfast_client import Service, StepCall, aio, once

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


@on("session-psycopg")
def test_a_task_can_write_after_the_step_but_not_during_it(stack):
    async def main():
        engine = create_async_engine(url_of(stack))
        service = aio.Service("test", async_sessionmaker(engine), token=TOKEN)
        has_ended, tasks = asyncio.Event(), []

        async def write():
            async with engine.begin() as other:
                await other.execute(INSERT)

        async def write_later():
            await has_ended.wait()
            await write()

        @service.step("debit")
        async def debit(*_):
            with raises("UNSUPPORTED", "outside the transaction"):
                await asyncio.create_task(write())
            tasks.append(asyncio.create_task(write_later()))

        await service.run_step("debit", CALL)
        has_ended.set()
        await asyncio.gather(*tasks)
        await engine.dispose()

    asyncio.run(main())
    assert stack.counts("item") == [1]
