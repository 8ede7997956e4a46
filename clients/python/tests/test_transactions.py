import enum
import pickle
import sqlite3
import uuid
from contextlib import closing, nullcontext, suppress
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from types import SimpleNamespace

import psycopg
import pytest
from django.db import connections, transaction
from django.utils.connection import ConnectionProxy
from sqlalchemy import Column, Integer, orm
from support import concurrently, on, raises

import holdfast_client
from holdfast_client import (
    UNAUTHENTICATED,
    Event,
    HoldfastError,
    InvalidEventError,
    Service,
    StepCall,
    StepOutcome,
    StepRefusedError,
    check_fence,
    handle,
    prune_handled,
    publish,
)
from holdfast_client.testing import clear, published

DO = StepCall("saga", "step", "do", 1)
EVENT = Event("t", "e", 1, "m")
TABLES = ("item", "holdfast_idempotency_record", "holdfast_outbox", "holdfast_fence")


def once(cursor, work):
    return handle(cursor, EVENT, work, consumer="c")


CALLS = [
    lambda c: once(c, lambda _: None),
    lambda c: publish(c, "t", "e", 1, key="k"),
    lambda c: check_fence(c, SimpleNamespace(name="r", token=1, holder="h")),
]


class Item(orm.declarative_base()):
    __tablename__ = "item"
    id = Column(Integer, primary_key=True)
    n = Column(Integer)


def test_rejects_autocommit(stack):
    with stack.connect(autocommit=True) as connection:
        for call in CALLS:
            with raises("UNSUPPORTED", "autocommit"):
                call(connection)
    assert stack.counts(*TABLES) == [0, 0, 0, 0]


def test_calls_commit_and_roll_back_with_the_callers_transaction(stack):
    stack.sql("insert into item (id) values (1)")
    for call in CALLS:
        with suppress(KeyError), stack.transaction() as cursor:
            call(cursor)
            raise KeyError
    assert stack.counts(*TABLES) == [1, 0, 0, 0]
    for call in CALLS:
        with stack.transaction() as cursor:
            call(cursor)
    assert stack.counts(*TABLES) == [1, 1, 1, 1]


@on("plain-psycopg")
def test_accepts_a_transaction_block_on_an_autocommit_connection(stack):
    with stack.connect(autocommit=True) as connection:
        with connection.transaction() if stack.driver == "psycopg" else connection:
            publish(connection, "t", "e", 1, key="k")
            assert stack.counts("holdfast_outbox") == [0]
    assert stack.counts("holdfast_outbox") == [1]


def test_a_caught_error_rolls_back_both_the_idempotency_record_and_the_writes(stack):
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
def test_work_that_hides_a_failed_statement_is_not_reported_as_done(stack):
    def work(_):
        stack.insert(cursor, 1)
        with suppress(Exception):
            stack.insert(cursor, 1)

    with stack.transaction() as cursor, raises("TRANSACTION_ABORTED"):
        once(cursor, work)
    assert stack.counts(*TABLES) == [0, 0, 0, 0]


@on("plain", "session", "core")
def test_reports_work_that_rolls_the_transaction_back(stack):
    with stack.connect() as connection:
        with raises("TRANSACTION_STATE") as caught:
            once(connection, lambda _: (connection.rollback(), stack.insert(connection, 1)))
        connection.commit()
    assert (caught.value.outcome, stack.counts(*TABLES)) == ("unknown", [0, 0, 0, 0])


def wrapping(stack, place, work):
    """Returns a function that runs `work` on the application's own connection, not on a lent one."""

    def request():
        with stack.connect() as db:
            if place == "step":
                service = Service("test", lambda: nullcontext(db), token=UNAUTHENTICATED)
                service.step("a")(lambda *_: work(db))
                return service.run_step("a", DO)
            if place == "handler":
                once(db, lambda _: work(db))
            else:
                holdfast_client.once(db, "k", lambda: work(db), scope="ada")
            db.commit()

    return request


@on("session", "core")
@pytest.mark.parametrize("place", ["once", "handler", "step"])
def test_rejects_a_commit_through_sqlalchemy(stack, place):
    def transfer(db):
        stack.insert(db, 1)
        if ends:
            ends.pop()(db)
        stack.insert(db, 2)

    def in_savepoint(db):
        with db.begin_nested():
            db.commit()

    ends = [lambda db: db.commit(), in_savepoint]
    if stack.layer == "session":
        ends += [lambda db: orm.scoped_session(lambda: db).commit(), lambda db: db.connection().commit()]
    while ends:
        with raises("UNSUPPORTED", "must not commit"):
            wrapping(stack, place, transfer)()
        assert stack.counts(*TABLES) == [0, 0, 0, 0]
    wrapping(stack, place, transfer)()
    assert stack.counts("item") == [2]


@on("session")
def test_a_session_stays_usable_after_a_rejected_commit(stack):
    with stack.transaction() as session:
        session.add(Item(id=1))
        with raises("UNSUPPORTED"):
            once(session, lambda _: (session.add(Item(id=2)), session.commit()))
    assert (stack.sql("select id from item"), stack.counts("holdfast_idempotency_record")) == ([(1,)], [0])


@on("plain-sqlite3")
@pytest.mark.parametrize("place", ["once", "handler", "step"])
def test_a_callback_that_commits_halfway_on_sqlite_is_reported_as_partly_committed(stack, place):
    def transfer(db):
        stack.insert(db, 1)
        db.commit()
        stack.insert(db, 2)

    for _ in range(2):
        with raises("TRANSACTION_STATE", "partly committed") as caught:
            wrapping(stack, place, transfer)()
        assert caught.value.outcome == "unknown"
    if place == "step":
        with raises("TRANSACTION_STATE", "partly committed"):
            stack.service(do=print, compensate=print).run_step("a", StepCall("saga", "step", "compensate", 1))
    assert stack.counts("item") == [1]


def test_concurrent_duplicates_run_once(stack):
    results = concurrently(
        stack, lambda cursor: once(cursor, lambda _: publish(cursor, "t", "e", 1, key="k"))
    )
    assert results == ["False", "False", "False", "True"]
    assert stack.counts("holdfast_outbox") == [1]


def test_stores_a_refusal_but_rolls_back_its_writes(stack):
    def work(db, *_):
        stack.insert(db, 1)
        raise StepRefusedError("no", details={"left": 0})

    for repeated in (False, True):
        with raises("STEP_REFUSED") as caught:
            stack.service(do=work).run_step("a", DO)
        assert (caught.value.repeated, caught.value.details) == (repeated, {"left": 0})
    assert stack.counts("item") == [0]


def test_retries_a_step_and_stores_its_result(stack):
    failures = [psycopg.errors.DeadlockDetected(), psycopg.errors.SerializationFailure()]
    service = Service("test", lambda: stack.connect(autocommit=stack.layer == "plain"), token=UNAUTHENTICATED)

    @service.step("a")
    def work(db, *_):
        stack.insert(db, 1)
        if failures:
            raise failures.pop()
        return (1, 2)

    for kind in ("done", "repeated"):
        assert service.run_step("a", DO) == StepOutcome(kind, [1, 2])
    assert stack.counts("item") == [1]


def test_does_not_commit_the_callers_transaction(stack):
    with stack.transaction() as cursor, raises("TRANSACTION_STATE"):
        stack.insert(cursor, 1)
        service = Service("test", lambda: nullcontext(cursor), token=UNAUTHENTICATED)
        service.step("a")(lambda *_: None)
        service.run_step("a", DO)


def test_the_published_helper_returns_the_events_in_the_outbox(stack):
    with stack.transaction() as cursor:
        publish(cursor, "t", "late", None, key="k", id="1", delay_ms=5)
        publish(cursor, "t", "e", {"a": 1}, key="k", id="2", headers={"h": "%s"})
        publish(cursor, "other", "e", 1, key="k")
        expected = [Event("t", "e", {"a": 1}, "2", "k", {"h": "%s"}), Event("t", "late", None, "1", "k")]
        assert published(cursor, "t") == expected
        clear(cursor)
        assert published(cursor) == []


@on("django")
def test_django_drops_the_hooks_of_work_that_was_rolled_back(stack):
    def work(_):
        transaction.on_commit(lambda: pytest.fail("the hook ran"), using=stack.driver)
        transaction.set_rollback(True, using=stack.driver)

    with stack.transaction(), raises("TRANSACTION_ABORTED"):
        once(ConnectionProxy(connections, stack.driver), work)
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
            once(orm.scoped_session(lambda: session), lambda _: session.add(Item(id=2)) or 1 / 0)
        with pytest.raises(Exception, match="(?i)unique"):
            once(session, lambda _: session.add(Item(id=1)))
        with raises("TRANSACTION_ABORTED"):
            once(session, hides_failure)
    assert stack.counts(*TABLES) == [1, 0, 0, 0]


def test_rejects_a_connection_in_psycopg_pipeline_mode(places):
    with psycopg.connect(places["psycopg"]) as connection, connection.pipeline(), raises("UNSUPPORTED"):
        once(connection, lambda _: None)


@on("plain")
def test_prunes_only_rows_whose_stored_lifetime_has_ended(stack):
    with stack.transaction() as cursor:
        once(cursor, lambda _: None)
    stack.service(do=lambda *_: None).run_step("a", DO)
    with stack.transaction() as cursor:
        assert prune_handled(cursor) == 0
    stack.sql("update holdfast_idempotency_record set recorded_at_ms = recorded_at_ms - 700000000")
    with stack.transaction() as cursor:
        assert prune_handled(cursor) == 1  # the step's records have a longer retention
    stack.sql("update holdfast_idempotency_record set recorded_at_ms = 0")
    stack.service(do=lambda *_: None).run_step("a", StepCall("new", "step", "do", 1))
    assert stack.sql("select distinct id from holdfast_idempotency_record order by 1") == [("new",)]


@on("plain")
def test_stores_the_value_of_a_string_enum(stack):
    with stack.transaction() as cursor:
        publish(cursor, enum.Enum("Topic", {"PLACED": "order.placed"}, type=str).PLACED, "e", 1, key="k")
    assert stack.sql("select topic from holdfast_outbox") == [("order.placed",)]


@on("plain")
def test_an_int_key_is_the_same_key_as_its_text(stack):
    numbers = [0, -7, 42, 2**63, enum.IntEnum("Shop", {"BERLIN": 3}).BERLIN]
    with stack.transaction() as db:
        for key in [*numbers, "0", "-7", "42", "9223372036854775808", "3"]:
            publish(db, "t", "e", 1, key=key)
    rows = stack.sql("select message_key, partition_no from holdfast_outbox order by sequence")
    assert rows[:5] == rows[5:]


@pytest.mark.parametrize("key", [None, True, 1.0])
def test_rejects_a_key_of_another_type(key):
    with closing(sqlite3.connect(":memory:")) as db, raises("CONFIG_INVALID", "key must be"):
        publish(db, "t", "e", 1, key=key)


@pytest.mark.parametrize("value", [2**53, float("inf"), {1: 2}, {1}, b"x", Decimal("NaN"), Decimal("1e9999")])
def test_rejects_a_payload_that_json_would_change(value):
    with closing(sqlite3.connect(":memory:")) as db, raises("PAYLOAD_INVALID", r"\$\.data\.a\[0\]"):
        publish(db, "t", "e", {"a": [value]}, key="k")


@on("plain-sqlite3")
def test_publishes_a_payload_of_500_levels_and_no_deeper_one(stack):
    def nested(levels):
        value = None
        for _ in range(levels):
            value = [value]
        return value

    with stack.transaction() as db:
        publish(db, "t", "e", nested(500), key="k")
        for levels in (501, 100_000):
            with raises("PAYLOAD_INVALID", "more than 500 levels"):
                publish(db, "t", "e", nested(levels), key="k")


@on("plain-sqlite3")
def test_stores_the_subject_and_the_retention_of_an_event_as_typescript_does(stack):
    with stack.transaction() as db:
        publish(db, "t", "e", 1, key="k", subject="customer/zoë", retention_ms=False)
        [headers] = db.execute("select headers from holdfast_outbox").fetchone()["row"]
    assert headers == '{"holdfast-retention":"31557600000000,","holdfast-subject":"hRFwkmTrjgR7gU_gDClH84"}'


@on("plain-sqlite3")
def test_publishes_uuids_decimals_and_dates_as_strings(stack):
    id, berlin = uuid.UUID(int=255), timezone(timedelta(hours=2))
    written = [
        (id, "00000000-0000-0000-0000-0000000000ff"),
        (Decimal("19.90"), "19.90"),
        (Decimal("1E+2"), "100"),
        (date(2026, 5, 1), "2026-05-01"),
        (time(9, 30), "09:30:00"),
        (datetime(2026, 5, 1, 9, 30), "2026-05-01T09:30:00"),
        (datetime(2026, 5, 1, 9, 30, 0, 5, berlin), "2026-05-01T07:30:00.000005Z"),
    ]
    values, texts = map(list, zip(*written, strict=True))
    with stack.transaction() as db:
        publish(db, "t", "e", {"row": values}, key=id, id=id)
        assert published(db) == [Event("t", "e", {"row": texts}, str(id), str(id))]


def test_rejects_a_reserved_header():
    with closing(sqlite3.connect(":memory:")) as db, raises("PAYLOAD_INVALID", "reserved"):
        publish(db, "t", "e", 1, key="k", headers={"holdfast-record": "{}"})


@pytest.mark.parametrize("payload", ["{", b"[]", {"type": 1, "data": 1}, {"type": "e"}, None])
def test_refuses_to_read_a_payload_that_is_not_an_event(payload):
    with pytest.raises(InvalidEventError, match="type and data"):
        Event.from_payload(payload, topic="t", id="m")


@pytest.mark.parametrize("error", [HoldfastError("b", code="A", outcome="unknown"), StepRefusedError("no")])
def test_errors_survive_pickle(error):
    assert vars(pickle.loads(pickle.dumps(error))) == vars(error)


@on("plain-sqlite3")
def test_raises_transaction_aborted_if_a_savepoint_cannot_be_released(stack):
    def work(_):
        cursor.execute("insert into item (id) values (1), (2) returning id")  # unread rows prevent RELEASE
        raise KeyError

    with stack.connect() as connection:
        cursor = connection.cursor()
        with raises("TRANSACTION_ABORTED"):
            once(cursor, work)
        cursor.close()
        connection.commit()
    assert stack.counts(*TABLES) == [0, 0, 0, 0]
