"""Statements go through the ORM, and optimistic locking is safe in both ORMs."""

import sqlite3
from contextlib import closing, suppress
from datetime import UTC, datetime
from functools import cache

import psycopg
import psycopg2
import pytest
import sqlalchemy
from django.db import connections, models, transaction
from django.test import override_settings
from opentelemetry.instrumentation.dbapi import instrument_connection
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from sqlalchemy import BigInteger, Column, Integer, orm
from support import TOKEN, concurrently, on, raises

from holdfast_client import Event, Service, StepCall, VersionConflictError, handle, next_version, publish
from holdfast_client.django import update_versioned
from holdfast_client.errors import UnsupportedError


class Account(orm.declarative_base()):
    __tablename__ = "item"
    id = Column(Integer, primary_key=True)
    n = Column(Integer)
    version = Column(BigInteger)
    __mapper_args__ = {"version_id_col": version, "version_id_generator": next_version}


@cache
def define_models():
    class Size(models.TextChoices):
        SMALL = "s"

    class Dish(models.Model):
        price = models.IntegerField(default=0)
        size = models.CharField(max_length=1, choices=Size, null=True)
        extras = models.JSONField(null=True)
        version = models.BigIntegerField(default=next_version)
        changed_at = models.DateTimeField(auto_now=True)

        class Meta:
            app_label = "shop"

    class Soup(Dish):
        is_hot = models.BooleanField(default=False)

        class Meta:
            app_label = "shop"

    for alias in ("sqlite3", "psycopg"):
        with connections[alias].schema_editor() as editor:
            editor.create_model(Dish)
            editor.create_model(Soup)
    return Size, Dish, Soup


@pytest.fixture(params=[1, 2], ids=["one table", "inherited"])
def dishes(request, stack):
    yield define_models()[request.param].objects.using(stack.driver)
    connections.close_all()


@on("django", "session", "core")
def test_the_orms_execution_hooks_see_holdfasts_statements(stack):
    seen = []

    def wrap(execute, text, *rest):
        seen.append(text)
        return execute(text, *rest)

    with stack.transaction() as db:
        if stack.layer == "django":
            with db.db.execute_wrapper(wrap):
                publish(db, "t", "e", 1, key="k")
        else:
            engine = db.get_bind() if stack.layer == "session" else db
            sqlalchemy.event.listen(
                engine, "before_cursor_execute", lambda _, __, text, *___: seen.append(text)
            )
            publish(db, "t", "e", 1, key="k")
    assert any("holdfast_outbox" in text for text in seen)


@on("plain")
def test_a_tracer_sees_holdfasts_statements(stack):
    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    with closing(
        {"sqlite3": sqlite3, "psycopg": psycopg, "psycopg2": psycopg2}[stack.driver].connect(stack.place)
    ) as plain:
        traced = instrument_connection("test", plain, "postgresql", tracer_provider=provider)
        assert handle(
            traced, Event("t", "e", 1, "m"), lambda _: publish(traced, "t", "e", 1, key="k"), consumer="c"
        )
        traced.commit()
    assert any("holdfast_outbox" in str(dict(span.attributes)) for span in spans.get_finished_spans())
    assert stack.counts("holdfast_outbox") == [1]


@on("session-psycopg")
def test_handling_an_event_does_not_hide_a_version_conflict_by_reloading_orm_objects(stack):
    stack.sql("insert into item values (1, 100, 1), (2, 100, 1)")
    with pytest.raises(orm.exc.StaleDataError), stack.transaction() as session:
        a, b = session.get(Account, 1), session.get(Account, 2)
        left, right = a.n - 10, b.n + 10
        stack.sql("update item set n = n + 50, version = version + 1 where id = 2")
        a.n = left
        handle(
            session, Event("t", "e", 1, "m"), lambda _: publish(session, "t", "e", 1, key="k"), consumer="c"
        )
        assert b.version == 1
        b.n = right
    assert stack.sql("select sum(n) from item") == [(250,)]


@on("session-psycopg")
@pytest.mark.parametrize(("conflicts", "runs", "left"), [(3, 4, 99), (100, 10, 100)])
def test_a_step_is_retried_a_limited_number_of_times_after_stale_data_error(stack, conflicts, runs, left):
    stack.sql("insert into item values (1, 100, 1)")
    service, reads = Service("test", stack.connect, token=TOKEN), []

    @service.step("take")
    def take(session, *_):
        reads.append(session.get(Account, 1))
        if len(reads) <= conflicts:
            stack.sql("update item set version = version + 1")
        reads[-1].n -= 1

    with suppress(orm.exc.StaleDataError):
        service.run_step("take", StepCall("s", "take", "do", 1))
    assert (len(reads), stack.sql("select n from item")) == (runs, [(left,)])


@on("django-psycopg")
def test_a_step_runs_again_after_a_version_conflict_unless_it_is_external(stack, dishes):
    stale = dishes.create()
    update_versioned(dishes.get(pk=stale.pk), {"price": 1})
    service, runs = Service("test", stack.connect, token=TOKEN), []

    def reprice(*_):
        runs.append(None)
        update_versioned(stale if len(runs) < 4 else dishes.get(pk=stale.pk), {"price": 2})

    service.step("inside")(reprice)
    service.external_step("outside")(reprice)
    with pytest.raises(VersionConflictError):
        service.run_step("outside", StepCall("s", "outside", "do", 1))
    assert len(runs) == 1
    service.run_step("inside", StepCall("s", "inside", "do", 1))
    assert (len(runs), dishes.get(pk=stale.pk).price) == (4, 2)


@on("django")
def test_django_converts_values_and_updates_only_the_given_instance(dishes):
    dish = dishes.create()
    stale, before = dishes.get(pk=dish.pk), (dish.version, dish.changed_at)
    small = define_models()[0].SMALL
    own = {"is_hot": True} if hasattr(dish, "is_hot") else {}
    update_versioned(dish, {"size": small, "extras": {"a": [1]}, "price": models.F("price") + 5, **own})
    assert (dish.price, dish.version) == (5, before[0] + 1) and dish.changed_at > before[1]
    assert dishes.filter(pk=dish.pk, size=small, extras={"a": [1]}, version=dish.version, **own).exists()
    for instance, expected in ((stale, {}), (dish, {"expected": before[0]})):
        with pytest.raises(VersionConflictError):
            update_versioned(instance, {"price": 9}, **expected)
    assert (stale.price, stale.version, stale.changed_at) == (0, *before)
    assert dishes.get(pk=dish.pk).price == 5


@on("django-psycopg")
def test_django_updates_the_same_row_with_the_same_date_as_the_orm(dishes):
    own, versioned = dishes.create(), dishes.create()
    changes = {"changed_at": datetime(2026, 1, 15, 2, tzinfo=UTC)}
    with (
        override_settings(TIME_ZONE="America/New_York"),
        transaction.atomic(dishes.db),
        connections[dishes.db].cursor() as cursor,
    ):
        cursor.execute("create schema acme; create table acme.shop_dish as table shop_dish")
        cursor.execute("alter table acme.shop_dish alter changed_at type timestamp")
        cursor.execute("set local search_path = acme, public")
        dishes.filter(pk=own.pk).update(**changes)
        update_versioned(versioned, changes)
        for schema, ids in (("acme", [(own.pk,), (versioned.pk,)]), ("public", [])):
            cursor.execute(f"select id from {schema}.shop_dish where changed_at = '2026-01-15 02:00'")
            assert sorted(cursor.fetchall()) == ids
        transaction.set_rollback(True, dishes.db)


@on("django")
def test_django_rejects_an_empty_version_from_a_form(dishes):
    dish = dishes.create()
    for expected in (None, "", str(dish.version)):
        with raises("CONFIG_INVALID", "expected must be an int"):
            update_versioned(dish, {"price": 9}, expected=expected)
    assert dishes.get(pk=dish.pk).price == 0


@on("django")
def test_django_rejects_a_recreated_row_and_a_deferred_version(dishes):
    old = dishes.create()
    dishes.filter(pk=old.pk).delete()
    dishes.create(id=old.pk)
    with pytest.raises(VersionConflictError):
        update_versioned(old, {"price": 9})
    with raises("CONFIG_INVALID", "deferred"):
        update_versioned(dishes.only("price").get(pk=old.pk), {"price": 9})


@on("django-psycopg")
def test_django_applies_one_of_several_concurrent_updates(stack, dishes):
    dish = dishes.create()
    copies = [dishes.get(pk=dish.pk) for _ in range(4)]
    results = concurrently(stack, lambda _: update_versioned(copies.pop(), {"price": models.F("price") + 1}))
    assert results == ["None", *["VERSION_CONFLICT"] * 3]
    assert dishes.get(pk=dish.pk).price == 1


@on("session")
@pytest.mark.parametrize(
    "hook",
    [f"{when}_{what}" for when in ("before", "after") for what in ("flush", "insert", "update", "delete")]
    + ["after_flush_postexec"],
)
def test_publish_works_during_a_flush(stack, hook):
    stack.sql("insert into item values (1, 0, 1), (2, 0, 1)")

    def announce(*_):
        publish(db, "t", "e", 1, key="k")
        with pytest.raises(UnsupportedError, match="during a flush"):
            handle(db, Event("t", "e", 1, "m"), lambda _: None, consumer="c")

    with stack.transaction() as db:
        changed, deleted = db.get(Account, 1), db.get(Account, 2)
        changed.n = 1
        db.delete(deleted)
        db.add(Account(id=3))
        target = db if "flush" in hook else Account
        sqlalchemy.event.listen(target, hook, announce)
        try:
            db.flush()
        finally:
            sqlalchemy.event.remove(target, hook, announce)
        assert stack.counts("holdfast_outbox") == [0]
    assert stack.counts("holdfast_outbox", "item") == [1, 2]
