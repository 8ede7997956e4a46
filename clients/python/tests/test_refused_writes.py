"""A `Service` whose database responds, but is full or read-only."""

import asyncio
import json
from contextlib import nullcontext, suppress
from pathlib import Path

import asyncpg
import psycopg
import psycopg_pool
import pytest
import sqlalchemy
from django.db import connections
from support import on, raises

from holdfast_client import UNAUTHENTICATED, Service, StepCall, StepRefusedError, aio
from holdfast_client import django as holdfast_django
from holdfast_client._driver_errors import code_of, is_read_only, is_retriable, refusal_in
from holdfast_client._wire import IDL
from holdfast_client.thrift import extend


def call(service, saga="s"):
    return extend(service)[1].holdfastStep(IDL.StepCall("a", saga, "a", "do", 1, "1"))


def assert_waits(stack, service):
    for _ in range(4):  # the third lost connection would count as a failure
        with pytest.raises(IDL.Unavailable):
            call(service)
    assert stack.counts("item", "holdfast_idempotency_record") == [0, 0]


def fill_disk(stack, timing=""):
    stack.sql(
        "create or replace function no_space() returns trigger language plpgsql"
        " as 'begin raise disk_full; end';"
        f"create constraint trigger no_space after insert on item {timing}"
        " for each row execute function no_space()"
    )


@on("psycopg")
@pytest.mark.parametrize("reaction", ["wraps", "declines", "skips", "fails at commit"])
def test_a_full_disk_is_an_outage_whatever_the_handler_does(stack, reaction):
    def work(db, *_):
        db = connections[stack.driver] if stack.layer == "django" else db  # as a model does
        stack.execute(db, "savepoint one_row")
        try:
            stack.insert(db, 1)
        except Exception:
            if reaction != "skips":
                raise (ValueError() if reaction == "wraps" else StepRefusedError("bad row")) from None
            stack.execute(db, "rollback to one_row")

    fill_disk(stack, "initially deferred" if reaction == "fails at commit" else "")
    service = stack.service(do=work)
    assert_waits(stack, service)
    stack.sql("drop trigger no_space on item")
    call(service)
    assert stack.counts("item") == [1]


@on("sqlite3")
@pytest.mark.parametrize("is_caught", [False, True])
def test_a_full_sqlite_file_is_an_outage(stack, is_caught):
    def work(db, *_):
        stack.execute(db, "pragma max_page_count = 1")
        with suppress(Exception) if is_caught else nullcontext():
            stack.execute(db, "insert into item (id, n) values (1, zeroblob(10000000))")
        stack.insert(db, 2)

    assert_waits(stack, stack.service(do=work))


@on("psycopg")
@pytest.mark.parametrize("mistake", ["another database", "read only"])
def test_other_refusals_are_failures_of_the_handler(stack, mistake):
    def work(db, *_):
        if mistake == "read only":
            stack.execute(db, "set transaction read only")
            stack.insert(db, 1)
        try:
            stack.sql("do 'begin raise disk_full; end'")
        except psycopg.Error as error:
            raise ValueError("could not archive") from error

    with pytest.raises(IDL.Failed):
        call(stack.service(do=work))


def meaning_of(error):
    if refusal_in(error) is not None:
        return "read-only" if is_read_only(error) else "full"
    if is_retriable(error):
        return "conflict"
    return "outage" if code_of(error) == "STORE_UNAVAILABLE" else "failure"


@on("psycopg")
def test_agrees_with_typescript_on_which_errors_mean_an_outage(stack):
    errors = json.loads((Path(__file__).parents[3] / "test/contracts/outage-errors.json").read_text())
    for one in errors:
        text = "do $$ begin raise '{message}' using errcode = '{sqlstate}'; end $$".format(**one)
        with pytest.raises(Exception, match=one["message"]) as raised, stack.transaction() as db:
            stack.execute(db, text)
        assert {**one, "means": meaning_of(raised.value)} == one


@pytest.mark.parametrize("fields", ["severity_nonlocalized", "severity_en", "severity"])
@pytest.mark.parametrize(
    ("severity", "state", "code"),
    [
        ("FATAL", "XX000", "STORE_UNAVAILABLE"),
        ("FATAL", "40001", "SERIALIZATION_FAILURE"),
        ("ERROR", "23505", "CONSTRAINT_VIOLATED"),
    ],
)
def test_an_error_that_ends_the_session_is_an_outage(fields, severity, state, code):
    error = asyncpg.PostgresError("unable to read data from DB node 0")
    error.sqlstate = state
    setattr(error, fields, severity)
    assert code_of(error) == code


@on("plain-psycopg2")
@pytest.mark.parametrize("kind", ["psycopg", "sqlalchemy"])
def test_reruns_a_step_whose_prepared_statement_a_migration_has_outdated(stack, kind):
    url = sqlalchemy.make_url(stack.place).set(drivername="postgresql+psycopg")
    engine = sqlalchemy.create_engine(url, pool_size=1)
    with psycopg_pool.ConnectionPool(stack.place, min_size=1, open=True) as pool:
        with pool.connection() as owner:
            owner.execute(f"create table account_{kind} (id integer)")
        select = f"select * from account_{kind}"
        if kind == "psycopg":
            service = Service("test", pool.connection, token=UNAUTHENTICATED)
            service.step("a")(lambda db, *_: len(db.execute(select).fetchall()))
        else:
            service = Service("test", sqlalchemy.orm.sessionmaker(engine), token=UNAUTHENTICATED)
            service.step("a")(lambda db, *_: len(db.execute(sqlalchemy.text(select)).fetchall()))
        for n in range(8):  # psycopg prepares a statement after five uses
            call(service, f"before {n}")
        with psycopg.connect(stack.place) as owner:
            owner.execute(f"alter table account_{kind} add column note text")
        call(service, "after")
    engine.dispose()


READ_ONLY = "set default_transaction_read_only = on"


@on("plain-psycopg2")
@pytest.mark.parametrize("kind", ["psycopg", "sqlalchemy", "django", "pooled django"])
def test_replaces_a_connection_to_a_read_only_server(stack, kind, monkeypatch):
    monkeypatch.setitem(connections["psycopg"].settings_dict, "CONN_MAX_AGE", None)
    # With a second connection in Django's pool, the call could get that one instead of the read-only one.
    connections["pooled"].close_pool()
    monkeypatch.setitem(connections["pooled"].settings_dict["OPTIONS"]["pool"], "max_size", 1)
    url = sqlalchemy.make_url(stack.place).set(drivername="postgresql+psycopg")
    engine = sqlalchemy.create_engine(url, pool_size=1)
    alias = "psycopg" if kind == "django" else "pooled"
    with psycopg_pool.ConnectionPool(stack.place, min_size=1, open=True) as pool:
        if kind == "psycopg":
            service = Service("test", pool.connection, token=UNAUTHENTICATED)
            with pool.connection() as reader:
                reader.execute(READ_ONLY)
        elif kind == "sqlalchemy":
            service = Service("test", sqlalchemy.orm.sessionmaker(engine), token=UNAUTHENTICATED)
            with engine.begin() as reader:
                reader.exec_driver_sql(READ_ONLY)
        else:
            service = holdfast_django.Service("test", token=UNAUTHENTICATED, using=alias)
            connections[alias].cursor().execute(READ_ONLY)
        service.step("a")(lambda *_: None)
        with pytest.raises(IDL.Unavailable):
            call(service)
        for n in range(6):
            call(service, f"s{n}")
    engine.dispose()
    connections.close_all()
    connections["pooled"].close_pool()


@on("plain-psycopg2")
def test_replaces_a_read_only_connection_of_asyncpg(stack):
    async def keep_settings(_):
        pass

    async def run():
        async with asyncpg.create_pool(stack.place, min_size=1, max_size=1, reset=keep_settings) as pool:
            await pool.execute(READ_ONLY)
            service = aio.Service("test", pool.acquire, token=UNAUTHENTICATED)
            service.step("a")(lambda db, *_: db.execute("insert into item (id) values (1)"))
            with raises("STORE_UNAVAILABLE"):
                await service.run_step("a", StepCall("s", "a", "do", 1))
            await service.run_step("a", StepCall("s", "a", "do", 1))

    asyncio.run(run())
    assert stack.counts("item") == [1]
