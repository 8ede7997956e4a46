"""`once` and `start_work` in the transaction of each library. test/system/python compares both languages."""

import asyncio
import unittest
import uuid
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import asyncpg
import pytest
from django.db import connections, transaction
from django.test import TestCase
from support import concurrently, on, raises

from holdfast_client import ALL_CALLERS, Step, aio, once, publish, start_work, submit


def test_once_needs_a_scope(stack):
    with stack.transaction() as db:
        with raises("CONFIG_INVALID", "scope is missing"):
            once(db, "checkout-1", lambda: stack.insert(db, 1))
        assert [once(db, "checkout-1", lambda n=n: n, scope=ALL_CALLERS) for n in (1, 2)] == [1, 1]
    assert stack.sql("select id from item") == []


def test_saves_a_start_only_with_the_commit(stack):
    with suppress(LookupError), stack.transaction() as db:
        submit(db, [Step("a", "b")], id="rolled back")
        raise LookupError
    with stack.connect(autocommit=True) as db, raises("UNSUPPORTED"):
        start_work(db, "mail")
    with stack.transaction() as db:
        with raises("PAYLOAD_INVALID"):
            start_work(db, "mail", {"price": Decimal("NaN")})
        assert start_work(db, "mail", {"to": "%s?"}, id="kept", delay_ms=5) == "kept"
    assert stack.sql("select id, input, delay_ms from holdfast_work_request") == [("kept", '{"to":"%s?"}', 5)]


def test_stores_total_timeout_ms_and_suggests_it_instead_of_timeout_ms(stack):
    with stack.transaction() as db:
        with raises("CONFIG_INVALID") as refused:
            submit(db, [Step("a", "b")], id="a", timeout_ms=5)
        assert "use total_timeout_ms" in str(refused.value)
        submit(db, [Step("a", "b")], id="a", total_timeout_ms=5)
    assert stack.sql("select total_timeout_ms from holdfast_work_request") == [(5,)]


def test_accepts_a_datetime_as_a_delay_and_treats_the_past_as_no_delay(stack):
    at = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
    with stack.transaction() as db:
        start_work(db, "mail", id="future", delay_ms=at)
        start_work(db, "mail", id="past", delay_ms=-5)
        publish(db, "t", "future", None, key="k", delay_ms=at)
        publish(db, "t", "past", None, key="k", delay_ms=-5)
        for invalid in (at.replace(tzinfo=None), at + timedelta(days=4_000), float("nan")):
            with raises("CONFIG_INVALID"):
                start_work(db, "mail", delay_ms=invalid)
    future, past = stack.sql("select requested_at_ms, delay_ms from holdfast_work_request order by id")
    # The sum is approximate, because the two columns come from separate readings of the clock.
    assert (sum(future), past[1]) == (pytest.approx(at.timestamp() * 1000, abs=1_000), 0)
    assert stack.sql("select due_at_ms from holdfast_outbox_later") == [(at.timestamp() * 1000,)]
    assert stack.counts("holdfast_outbox") == [1]


def test_concurrent_once_calls_run_the_callback_only_once(stack):
    def place(db):
        return once(db, "k", lambda: stack.insert(db, 1) or "done", scope="ada")

    assert concurrently(stack, place) == ["done"] * 4
    assert stack.counts("item") == [1]


def test_rolls_back_the_key_and_the_writes_if_the_caller_catches_an_error(stack):
    with stack.transaction() as db:
        with pytest.raises(ZeroDivisionError):
            once(db, "k", lambda: stack.insert(db, 1) or 1 / 0, scope="ada")
        with raises("PAYLOAD_INVALID"):
            once(db, "k", lambda: stack.insert(db, 1) or Decimal(1), scope="ada")
    assert stack.counts("item", "holdfast_idempotency_record") == [0, 0]


@on("plain-psycopg2")
def test_works_with_asyncio(stack):
    async def main():
        db = await asyncpg.connect(stack.place)
        async with db.transaction():
            ids = {await aio.once(db, "k", lambda: aio.start_work(db, "mail"), scope="ada") for _ in range(2)}
        await db.close()
        return [(id,) for id in ids]

    assert asyncio.run(main()) == stack.sql("select request_id from holdfast_work_request")


def test_rejects_a_start_before_the_commit_if_its_id_is_in_use(stack):
    def pay(db, card):
        return submit(db, [Step("shop", "charge", card)], id="order-1")

    with stack.transaction() as db:
        pay(db, {"number": 1, "year": 2020})
    with stack.transaction() as db:
        with raises("WORK_ID_TAKEN", "another input"):
            pay(db, {"number": 2, "year": 2030})
        with raises("WORK_ID_TAKEN", "name"):
            start_work(db, "mail", id="order-1")
        pay(db, {"year": 2020, "number": 1})
    assert stack.sql("select count(*) from holdfast_work_request where input like '%2030%'") == [(0,)]


def test_only_one_of_several_concurrent_starts_with_different_inputs_gets_the_id(stack):
    results = concurrently(stack, lambda db: start_work(db, "mail", uuid.uuid4(), id="one"))
    assert results == ["WORK_ID_TAKEN"] * 3 + ["one"]


@on("plain-sqlite3")
def test_accepts_a_uuid_as_a_key_or_an_id(stack):
    id = uuid.uuid4()
    with stack.transaction() as db:
        assert [once(db, key, lambda n=n: n, scope=key) for n, key in enumerate([id, str(id)])] == [0, 0]
        submit(db, [Step("a", "b")], id=id)
        assert start_work(db, "mail", id=(other := uuid.uuid4())) == str(other)
    assert stack.sql("select id from holdfast_work_request order by number") == [(str(id),), (str(other),)]


@on("django")
def test_detects_a_missing_atomic_inside_a_django_test_case(stack):
    class Case(TestCase):
        databases = {stack.driver}

        def runTest(self):
            with raises("UNSUPPORTED", "atomic"):
                publish(connections[stack.driver], "t", "e", 1, key="k")
            with transaction.atomic(stack.driver):
                publish(connections[stack.driver], "t", "e", 1, key="k")

    result = unittest.TestSuite([Case()]).run(unittest.TestResult())
    assert (result.testsRun, result.errors, result.failures) == (1, [], [])
