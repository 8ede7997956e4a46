import asyncio
import enum
import pickle
from contextlib import suppress
from decimal import Decimal

import psycopg
import pytest
from django.db import connections, transaction
from django.utils.connection import ConnectionProxy
from sqlalchemy import Column, Integer, orm
from support import concurrently, on, raises

from holdfast_client import (
    HoldfastError,
    Message,
    Participant,
    StepCall,
    StepOutcome,
    StepRefusedError,
    check_fence,
    handle,
    lock_rows,
    prune_handled,
    publish,
    update_versioned,
)

DO = StepCall("saga", "step", "do", 1)
TABLES = ("item", "holdfast_idempotency_record", "holdfast_outbox", "holdfast_fence")


def as_message(cursor, work):
    return handle(cursor, Message("m", "t"), work)


def as_step(cursor, work):
    return Participant().run(cursor, DO, work)


each_barrier = pytest.mark.parametrize("once", [as_message, as_step])

CALLS = [
    lambda c: as_message(c, lambda _: None),
    lambda c: as_step(c, lambda _: None),
    lambda c: publish(c, "t", "e", 1, key="k"),
    lambda c: check_fence(c, "r", 1, "h"),
    lambda c: lock_rows(c, "item", {"id": 1}),
    lambda c: update_versioned(c, "item", {"id": 1}, 1, {"n": 1}),
]


class Item(orm.declarative_base()):
    __tablename__ = "item"
    id = Column(Integer, primary_key=True)
    n = Column(Integer)


def test_refuses_autocommit(stack):
    with stack.connect(autocommit=True) as connection:
        for call in CALLS:
            with raises("UNSUPPORTED", "autocommit"):
                call(connection)
    assert stack.counts(*TABLES) == [0, 0, 0, 0]


def test_commits_and_rolls_back_with_the_caller(stack):
    stack.sql("insert into item (id) values (1)")
    for call in CALLS:
        with suppress(KeyError), stack.transaction() as cursor:
            call(cursor)
            raise KeyError
    assert stack.counts(*TABLES) == [1, 0, 0, 0]
    for call in CALLS:
        with stack.transaction() as cursor:
            call(cursor)
    assert stack.counts(*TABLES) == [1, 3, 1, 1]
    assert stack.sql("select n, version from item") == [(1, 2)]


@on("plain-psycopg")
def test_accepts_a_transaction_block_on_an_autocommit_connection(stack):
    with stack.connect(autocommit=True) as connection:
        with connection.transaction() if stack.driver == "psycopg" else connection:
            publish(connection, "t", "e", 1, key="k")
            assert stack.counts("holdfast_outbox") == [0]
    assert stack.counts("holdfast_outbox") == [1]


@each_barrier
def test_a_caught_error_leaves_neither_effect_nor_work(stack, once):
    def interrupted(_):
        stack.insert(cursor, 2)
        publish(cursor, "t", "e", 1, key="k")
        raise KeyboardInterrupt

    async def never_awaited(_): ...

    with stack.transaction() as cursor:
        stack.insert(cursor, 1)
        with pytest.raises(KeyboardInterrupt):
            once(cursor, interrupted)
        with pytest.raises(Exception, match="(?i)unique"):
            once(cursor, lambda _: stack.insert(cursor, 1))
        for lazy in (never_awaited, lambda _: (yield)):
            with raises("CONFIG_INVALID"):
                once(cursor, lazy)
    assert stack.counts(*TABLES) == [1, 0, 0, 0]


@on("psycopg")
@each_barrier
def test_work_that_hides_a_failed_statement_is_not_reported_as_done(stack, once):
    def work(_):
        stack.insert(cursor, 1)
        with suppress(Exception):
            stack.insert(cursor, 1)

    with stack.transaction() as cursor, raises("TRANSACTION_ABORTED"):
        once(cursor, work)
    assert stack.counts(*TABLES) == [0, 0, 0, 0]


@on("plain", "session", "core")
@each_barrier
@pytest.mark.parametrize("end", ["commit", "rollback"])
def test_reports_work_that_ends_the_transaction(stack, once, end):
    with stack.connect() as connection, raises("TRANSACTION_STATE") as caught:
        once(connection, lambda _: getattr(connection, end)())
    assert caught.value.outcome == "unknown"


@each_barrier
def test_concurrent_duplicates_run_once(stack, once):
    kinds = concurrently(
        stack, lambda cursor: once(cursor, lambda _: publish(cursor, "t", "e", 1, key="k")).kind
    )
    assert kinds.count("duplicate") + kinds.count("repeated") == 3
    assert stack.counts("holdfast_outbox") == [1]


def test_keeps_a_refusal_without_its_writes(stack):
    def work(cursor, _):
        stack.insert(cursor, 1)
        raise StepRefusedError("no", details={"left": 0})

    for repeated in (False, True):
        with stack.connect() as connection, raises("STEP_REFUSED") as caught:
            Participant().transaction(connection, DO, work)
        assert (caught.value.repeated, caught.value.details) == (repeated, {"left": 0})
    assert stack.counts("item") == [0]


def test_retries_a_step_and_stores_its_result(stack):
    failures = [psycopg.errors.DeadlockDetected(), psycopg.errors.SerializationFailure()]

    def work(cursor, _):
        stack.insert(cursor, 1)
        if failures:
            raise failures.pop()
        return (1, 2)

    with stack.connect(autocommit=stack.layer == "plain") as connection:
        for kind in ("done", "repeated"):
            assert Participant().transaction(connection, DO, work) == StepOutcome(kind, [1, 2])
    assert stack.counts("item") == [1]


def test_does_not_commit_the_callers_transaction(stack):
    with stack.transaction() as cursor, raises("TRANSACTION_STATE"):
        stack.insert(cursor, 1)
        Participant().transaction(cursor, DO, lambda *_: None)


@on("psycopg")
def test_a_connection_lost_in_commit_is_unknown(stack):
    stack.sql(
        "create or replace function die() returns trigger language plpgsql as"
        " 'begin perform pg_terminate_backend(pg_backend_pid()), pg_sleep(60); return null; end';"
        "create constraint trigger die after insert on item initially deferred"
        " for each row execute function die()"
    )
    with stack.connect() as connection, raises("COMMIT_UNKNOWN") as caught:
        Participant().transaction(connection, DO, lambda cursor, _: stack.insert(cursor, 1))
    assert caught.value.outcome == "unknown"


@on("django")
def test_django_drops_the_hooks_of_work_that_was_rolled_back(stack):
    def work(_):
        transaction.on_commit(lambda: pytest.fail("the hook ran"), using=stack.driver)
        transaction.set_rollback(True, using=stack.driver)

    with stack.transaction(), raises("TRANSACTION_ABORTED"):
        as_message(ConnectionProxy(connections, stack.driver), work)
    assert stack.counts("holdfast_idempotency_record") == [0]


@on("session")
def test_a_session_drops_the_objects_of_failed_work(stack):
    def hides_failure(_):
        session.add(Item(id=1))
        with suppress(Exception):
            session.flush()

    stack.sql("insert into item (id) values (1)")
    with stack.transaction() as session:
        with pytest.raises(ZeroDivisionError):
            as_message(orm.scoped_session(lambda: session), lambda _: session.add(Item(id=2)) or 1 / 0)
        with pytest.raises(Exception, match="(?i)unique"):
            as_message(session, lambda _: session.add(Item(id=1)))
        with raises("TRANSACTION_ABORTED"):
            as_message(session, hides_failure)
    assert stack.counts(*TABLES) == [1, 0, 0, 0]


@on("session")
def test_a_session_reads_locked_and_updated_rows_again(stack):
    stack.sql("insert into item (id) values (1)")
    with stack.transaction() as session:
        item = session.get(Item, 1)
        stack.sql("update item set n = 5")
        lock_rows(session, "item", {"id": 1})
        assert item.n == 5
        update_versioned(session, "item", {"id": 1}, 1, {"n": 6})
        assert item.n == 6


def test_refuses_async_connections_and_pipelines(places):
    async def main():
        async with await psycopg.AsyncConnection.connect(places["psycopg"]) as connection:
            publish(connection.cursor(), "t", "e", 1, key="k")

    with raises("UNSUPPORTED"):
        asyncio.run(main())
    with psycopg.connect(places["psycopg"]) as connection, connection.pipeline(), raises("UNSUPPORTED"):
        as_message(connection, lambda _: None)


@on("plain")
def test_prunes_only_old_rows_of_its_own_scope(stack):
    with stack.transaction() as cursor:
        as_message(cursor, lambda _: None)
        as_step(cursor, lambda _: None)
        assert (prune_handled(cursor), Participant().prune(cursor)) == (0, 0)
        schema = "" if stack.driver == "sqlite3" else "holdfast."
        cursor.execute(f"update {schema}holdfast_idempotency_record set recorded_at_ms = 0")
        assert (prune_handled(cursor), Participant().prune(cursor)) == (1, 2)


@on("plain")
def test_stores_the_value_of_a_string_enum(stack):
    with stack.transaction() as cursor:
        publish(cursor, enum.Enum("Topic", {"PLACED": "order.placed"}, type=str).PLACED, "e", 1, key="k")
    assert stack.sql("select topic from holdfast_outbox") == [("order.placed",)]


@pytest.mark.parametrize("value", [2**53, float("inf"), {1: 2}, {1}, b"x", Decimal(1)])
def test_refuses_a_payload_that_would_change(value):
    with raises("PAYLOAD_INVALID", r"\$\.data\.a\[0\]"):
        publish(None, "t", "e", {"a": [value]}, key="k")


@pytest.mark.parametrize("payload", ["{", b"[]", {"type": 1, "data": 1}, {"type": "e"}, None])
def test_refuses_to_read_a_payload_that_is_not_an_event(payload):
    with raises("PAYLOAD_INVALID", "type and data"):
        _ = Message("m", "t", payload).data


@pytest.mark.parametrize("error", [HoldfastError("A", "b", outcome="unknown"), StepRefusedError("no")])
def test_errors_survive_pickle(error):
    assert vars(pickle.loads(pickle.dumps(error))) == vars(error)


@on("plain-sqlite3")
def test_reports_that_the_whole_transaction_was_rolled_back(stack):
    def work(_):
        cursor.execute("insert into item (id) values (1), (2) returning id")  # unread rows prevent RELEASE
        raise KeyError

    with stack.connect() as connection:
        cursor = connection.cursor()
        with raises("TRANSACTION_ABORTED"):
            as_message(cursor, work)
        cursor.close()
        connection.commit()
    assert stack.counts(*TABLES) == [0, 0, 0, 0]
