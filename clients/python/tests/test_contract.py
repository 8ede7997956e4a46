"""What the application's function can rely on, wherever Holdfast calls it, and with every library."""

import asyncio
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, suppress
from functools import partial

import psycopg2.extras
import psycopg2.sql
import pytest
import sqlalchemy
from django.db import transaction
from libraries import ASYNC, LENT, PLACES, SYNC, Library
from sqlalchemy import orm
from support import raises, until

from holdfast_client import HoldfastError, StepRefusedError
from holdfast_client._coroutines import enter, settle

ALL = SYNC + ASYNC
SESSIONS = ["session", "async-session"]
POSTGRES = [name for name in ALL if name != "sqlite3"]


class Item(orm.declarative_base()):
    __tablename__ = "item"
    id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    n = sqlalchemy.Column(sqlalchemy.Integer)


def contract(names=ALL, places=PLACES):
    """Runs the async test `body(lib)` for each library and each kind of callback in `places`."""
    cases = [
        pytest.param(
            name, place, "plain-sqlite3" if name == "sqlite3" else "plain-psycopg", id=f"{name}-{place}"
        )
        for name in names
        for place in places
    ]

    def decorate(body):
        @pytest.mark.parametrize(("name", "place", "stack"), cases, indirect=["stack"])
        def test(name, place, stack):
            lib = Library(name, place, stack)
            lib.test(partial(body, lib))

        return test

    return decorate


async def refuses_all(writers):
    for write in writers:
        with raises("TRANSACTION_STATE"):
            await settle(write())


@contract(places=LENT)
async def test_rejects_late_statements_even_during_the_next_call(lib):
    writers = []

    async def first(db):
        writers.extend(await lib.writers(db, 9))
        await lib.insert(db, 1)

    async def second(db):
        await refuses_all(writers)
        await lib.insert(db, 2)

    await lib.run(first)
    await refuses_all(writers)
    await lib.run(second, "2")
    assert (lib.ids(), lib.stack.counts("holdfast_outbox")) == ([1, 2], [0])


@contract(ASYNC)
async def test_a_task_left_over_from_a_failed_attempt_cannot_write_during_the_retry(lib):
    is_retrying, branches = asyncio.Event(), []

    async def credit(writers):
        await is_retrying.wait()
        await refuses_all(writers)

    async def mail():
        raise ConnectionError

    async def first(db):
        branches.append(asyncio.create_task(credit(await lib.writers(db, 9))))
        await asyncio.gather(*branches, mail())

    async def retry(db):
        is_retrying.set()
        await asyncio.gather(*branches)
        await lib.insert(db, 1)

    if lib.place == "once":  # the caller catches the error, and goes on in the same transaction
        async with lib.transaction() as db:
            with pytest.raises(ConnectionError):
                await lib.once(db, "1", partial(first, db))
            await lib.once(db, "1", partial(retry, db))
    else:
        with pytest.raises(ConnectionError):
            await lib.run(first)
        await lib.run(retry)
    assert (lib.ids(), lib.stack.counts("holdfast_outbox")) == ([1], [0])


@contract(ASYNC)
async def test_rolls_back_a_statement_that_is_in_flight_when_the_work_fails(lib):
    branches = []

    async def credit(db):
        await lib.execute(db, "insert into item (id) select 8 from pg_sleep(0.1)")
        await lib.insert(db, 9)

    async def work(db):
        branches.append(asyncio.create_task(credit(db)))
        await asyncio.sleep(0.01)
        raise ConnectionError

    with pytest.raises(ConnectionError):
        await lib.run(work)
    # On a slow machine, the task may finish before the work does, and then raises nothing.
    with suppress(HoldfastError):
        await branches[0]
    await lib.run(lambda db: lib.insert(db, 1))
    assert lib.ids() == [1]


@contract(ASYNC, LENT)
async def test_rolls_back_a_nested_transaction_that_an_unawaited_task_has_left_open(lib):
    has_written, may_go_on, branches = asyncio.Event(), asyncio.Event(), []

    async def branch(db):
        async with lib.nested(db):
            await lib.insert(db, 9)
            has_written.set()
            await may_go_on.wait()

    async def work(db):
        await lib.insert(db, 1)
        branches.append(asyncio.create_task(branch(db)))
        await has_written.wait()

    await lib.run(work)
    may_go_on.set()
    await refuses_all([lambda: branches[0]])
    assert lib.ids() == [1]


@contract(["psycopg", "psycopg2"], LENT)
async def test_waits_for_a_statement_of_another_thread(lib):
    def credit(db):
        cursor = db.cursor()
        cursor.execute("insert into item (id) select 8 from pg_advisory_xact_lock(81)")
        may_go_on.wait()
        cursor.execute("insert into item (id) values (9)")

    async def work(db):
        branches.append(threads.submit(credit, db))
        until(lambda: lib.stack.sql("select 1 from pg_locks where locktype = 'advisory' and not granted"))
        threads.submit(lib.stack.sql, "select pg_sleep(0.05), pg_advisory_unlock(81)")
        raise ConnectionError

    may_go_on, branches = threading.Event(), []
    lib.stack.sql("select pg_advisory_lock(81)")
    with ThreadPoolExecutor() as threads:
        try:
            with pytest.raises(ConnectionError):
                await lib.run(work)
        finally:
            may_go_on.set()
        await refuses_all([branches[0].result])
    assert lib.ids() == []


@contract(ASYNC)
async def test_overlapping_calls_run_one_at_a_time(lib):
    async def write(db, id):
        await asyncio.sleep(0)
        await lib.insert(db, id)

    async def work(db):
        onces = [lib.once(db, f"inner {id}", partial(write, db, id)) for id in (1, 2)]
        await asyncio.gather(*onces, *(lib.api.publish(db, "t", "e", n, key="k") for n in range(3)))

    await lib.run(work)
    assert (lib.ids(), lib.stack.counts("holdfast_outbox")) == ([1, 2], [3])


@contract(ASYNC, ["once", "event"])
async def test_a_failed_once_call_does_not_silently_undo_the_writes_of_another_task(lib):
    has_begun, has_written = asyncio.Event(), asyncio.Event()

    async def fail():
        has_begun.set()
        await has_written.wait()
        raise ConnectionError

    async def bystander(db):
        await has_begun.wait()
        await lib.insert(db, 1)
        has_written.set()

    async def work(db):
        calls = [lib.once(db, "inner", fail), lib.api.publish(db, "t", "e", 1, key="k"), bystander(db)]
        failed, waited, _ = await asyncio.gather(*calls, return_exceptions=True)
        assert (failed.code, waited.code) == ("TRANSACTION_ABORTED", "TRANSACTION_STATE")

    with raises("TRANSACTION_ABORTED"):
        await lib.run(work)
    assert lib.stack.counts("item", "holdfast_outbox", "holdfast_idempotency_record") == [0, 0, 0]


@contract(ASYNC, ["once"])
async def test_a_once_call_that_outlives_its_transaction_cannot_write_in_the_next_transaction(lib):
    has_begun, may_go_on = asyncio.Event(), asyncio.Event()

    async def slow(db):
        has_begun.set()
        await may_go_on.wait()
        await lib.insert(db, 9)

    with suppress(ConnectionError):
        async with lib.transaction() as first:
            left = asyncio.create_task(lib.once(first, "left", partial(slow, first)))
            await has_begun.wait()
            raise ConnectionError
    async with lib.transaction() as db:
        await lib.insert(db, 1)
        may_go_on.set()
        with raises("TRANSACTION_STATE", "another task"):
            await left
        await lib.insert(db, 2)
    assert lib.ids() == [1, 2]


@contract(["psycopg", "psycopg2", "sqlite3"], ["once"])
async def test_rejects_a_call_from_another_thread_while_a_once_callback_runs(lib):
    async def work(db):
        with ThreadPoolExecutor() as threads:
            await refuses_all([threads.submit(lib.api.publish, db, "t", "e", 1, key="k").result])

    await lib.run(work)


@contract()
async def test_a_callback_can_use_the_librarys_nested_transactions(lib):
    async def work(db):
        async with lib.nested(db):
            await lib.insert(db, 1)
        with suppress(KeyError):
            async with lib.nested(db):
                await lib.insert(db, 2)
                raise KeyError
        await lib.insert(db, 3)

    await lib.run(work)
    assert lib.ids() == [1, 3]


@contract([name for name in ALL if name != "asyncpg"], LENT)
async def test_a_callback_cannot_end_its_transaction(lib):
    async def work(db):
        await lib.insert(db, 1)
        for end in (db.rollback, db.close):
            with raises("UNSUPPORTED"):
                await settle(end())
        await settle(db.commit())

    with raises("UNSUPPORTED", "commit"):
        await lib.run(work)
    assert lib.ids() == []


@contract(POSTGRES, ["once", "event", "do"])
async def test_postgres_rejects_a_commit_in_plain_sql(lib):
    async def work(must_commit, db):
        await lib.once(db, "inner", partial(lib.insert, db, 1))
        if must_commit:
            await lib.execute(db, "commit")
        await lib.insert(db, 2)

    with raises("UNSUPPORTED", "must not commit"):
        await lib.run(partial(work, True))
    assert lib.stack.counts("item", "holdfast_idempotency_record") == [0, 0]
    await lib.run(partial(work, False))
    assert lib.ids() == [1, 2]


@contract([name for name in POSTGRES if name not in ("django", "asyncpg")], ["once"])
async def test_a_once_callback_cannot_commit_the_applications_connection(lib):
    async def work(db):
        await lib.insert(db, 1)
        await settle(db.commit())

    async with AsyncExitStack() as stack:
        db = await enter(stack, lib.connect(), lib.is_async)
        with raises("UNSUPPORTED", "must not commit"):
            await lib.once(db, "1", partial(work, db))
    assert lib.stack.counts("item", "holdfast_idempotency_record") == [0, 0]


@contract(ASYNC, ["once"])
async def test_a_task_that_outlives_failed_work_can_reacquire_the_same_connection(lib):
    has_ended, tasks = asyncio.Event(), []

    async def record(old):
        await has_ended.wait()
        with pytest.raises(Exception, match="(?i)has failed|released|closed"):
            await lib.insert(old, 9)
        async with lib.transaction() as db:
            await lib.once(db, "declined", partial(lib.insert, db, 1))

    async def pay(db):
        tasks.append(asyncio.create_task(record(db)))
        raise KeyError

    with pytest.raises(KeyError):
        await lib.run(pay)
    has_ended.set()
    await tasks[0]
    assert lib.ids() == [1]


@contract(["session", "core"], ["event"])
async def test_sqlalchemy_can_inspect_the_connection_that_a_callback_receives(lib):
    async def work(db):
        connection = db.connection() if lib.name == "session" else db
        await lib.execute(db, "create temporary table draft (id integer) on commit drop")
        inspectors.append(sqlalchemy.inspect(connection))
        assert inspectors[0].has_table("draft")
        assert "n" in sqlalchemy.Table("item", sqlalchemy.MetaData(), autoload_with=connection).columns
        (tables := sqlalchemy.MetaData()).reflect(connection)
        assert "item" in tables.tables

    inspectors = []
    await lib.run(work)
    await refuses_all([inspectors[0].get_view_names])


@contract(["django", *SESSIONS])
async def test_runs_a_commit_hook_once_after_the_commit_and_never_after_a_rollback(lib):
    mails = []

    async def work(error, db):
        await lib.insert(db, 1)
        if lib.name == "django":
            transaction.on_commit(lambda: mails.append(lib.ids()), db.alias)
        else:
            session = getattr(db, "sync_session", db)
            sqlalchemy.event.listen(session, "after_commit", lambda _: mails.append(lib.ids()))
        if error:
            raise error

    for id, error in enumerate([KeyError(), StepRefusedError("no")]):
        with pytest.raises(type(error)):
            await lib.run(partial(work, error), f"failed {id}")
    for _ in range(2):
        await lib.run(partial(work, None))
    assert mails == [[1]]


@contract(SESSIONS)
async def test_session_hooks_fire_only_for_the_applications_transaction(lib):
    def record(hook, session, *_):
        session.info.setdefault("seen", []).append(hook)

    async def work(error, db):
        assert not db.in_nested_transaction()
        infos.append(db.info)
        if error:
            raise error

    infos = []
    for hook in ("after_begin", "before_commit", "after_commit", "after_rollback", "after_transaction_end"):
        sqlalchemy.event.listen(lib.sessions, hook, partial(record, hook))
    await lib.run(partial(work, None))
    with pytest.raises(StepRefusedError):
        await lib.run(partial(work, StepRefusedError("no")), "2")
    assert [info["seen"] for info in infos] == [
        ["after_begin", "before_commit", "after_commit", "after_transaction_end"],
        ["after_begin", "after_rollback", "after_transaction_end"],
    ]


@contract(SESSIONS, ["event", "do"])
async def test_holdfasts_own_transactions_run_no_commit_hook(lib):
    async def refuse(_):
        raise StepRefusedError("no")

    commits = []
    sqlalchemy.event.listen(lib.sessions, "after_commit", commits.append)
    with pytest.raises(StepRefusedError):
        await lib.run(refuse, "refused")
    for _ in range(2):
        await lib.run(lambda db: lib.insert(db, 1))
    assert len(commits) == 1


@contract(SESSIONS)
async def test_a_failed_once_call_restores_orm_objects_and_discards_commit_hooks(lib):
    async def fail(db, changed, deleted):
        changed.n = 5
        db.add(Item(id=3))
        await settle(db.delete(deleted))
        await settle(db.flush())
        db.info["mails"].append("inner")
        sqlalchemy.event.listen(
            getattr(db, "sync_session", db), "after_commit", lambda _: mails.append("hook")
        )
        raise KeyError

    async def work(db):
        db.info["mails"] = ["before"]
        changed, deleted = [await settle(db.get(Item, id)) for id in (1, 2)]
        with pytest.raises(KeyError):
            await lib.once(db, "inner", partial(fail, db, changed, deleted))
        assert deleted in db and await settle(db.get(Item, 3)) is None
        assert await settle(db.get(Item, 1)) is changed and changed.n == 0
        deleted.n = 7
        db.info["mails"].append("after")

    mails = []
    lib.stack.sql("insert into item (id) values (1), (2)")
    sqlalchemy.event.listen(lib.sessions, "after_commit", lambda s: mails.extend(s.info.get("mails", [])))
    await lib.run(work)
    assert (lib.stack.sql("select id, n from item order by id"), mails) == (
        [(1, 0), (2, 7)],
        ["before", "after"],
    )


@contract(["session"], ["event"])
async def test_the_session_that_a_callback_receives_behaves_like_a_real_session(lib):
    queries = []

    async def work(db):
        assert isinstance(db, orm.Session)
        db.add(item := Item(id=1))
        assert orm.object_session(item) == db and list(db) == [item]
        with db.no_autoflush:
            assert db.query(Item).count() == 0
        ids = db.query(Item.id).filter_by(id=1)
        assert db.query(Item).filter(Item.id.in_(ids)).one() is item
        assert [row.id for row in ids.union(ids)] == [1]
        queries.append(db.query(Item))
        sqlalchemy.event.listen(db, "before_commit", lambda _: db.add(Item(id=2)))
        queries.append(partial(db.add, Item(id=9)))

    await lib.run(work)
    await refuses_all([queries[0].delete, queries[1]])
    assert lib.ids() == [1, 2]


@contract(["psycopg", "psycopg2", "asyncpg"], ["event"])
async def test_bulk_helpers_and_cursors_work_on_the_connection_that_a_callback_receives(lib):
    async def work(db):
        if lib.name == "asyncpg":
            await db.copy_records_to_table("item", records=[(1,), (2,)], columns=["id"])
            assert [row["id"] async for row in db.cursor("select id from item")] == [1, 2]
            assert len(await (await db.cursor("select id from item")).fetch(5)) == 2
            return
        with db.cursor() as cursor:
            if lib.name == "psycopg2":
                text = psycopg2.sql.SQL("insert into {} (id) values %s").format(
                    psycopg2.sql.Identifier("item")
                )
                psycopg2.extras.execute_values(cursor, text, [(1,), (2,)])
            else:
                with cursor.copy("copy item (id) from stdin") as copy:
                    copy.write_row((1,)), copy.write_row((2,))
                assert list(cursor.stream("select id from item")) == [(1,), (2,)]
            cursor.execute("select id from item")
            assert list(cursor) == [(1,), (2,)]

    await lib.run(work)
    assert lib.ids() == [1, 2]


@contract(POSTGRES)
async def test_does_not_report_success_after_a_caught_error_of_the_database(lib):
    async def work(db):
        await lib.insert(db, 1)
        with suppress(Exception):
            await lib.insert(db, 1)

    with raises("TRANSACTION_ABORTED"):
        await lib.run(work)
    await lib.run(lambda db: lib.insert(db, 2))
    assert lib.ids() == [2]


@contract()
async def test_calls_in_a_loop_each_have_their_effect(lib):
    async def work(db):
        for id in (1, 2, 2):
            await lib.once(db, f"inner {id}", partial(lib.insert, db, id), input=id)
            await settle(lib.api.publish(db, "t", "e", {"id": uuid.uuid4()}, key="k"))
        with raises("IDEMPOTENCY_KEY_REUSED"):
            await lib.once(db, "inner 1", partial(lib.insert, db, 3), input="another")

    for _ in range(2):
        await lib.run(work)
    assert (lib.ids(), lib.stack.counts("holdfast_outbox")) == ([1, 2], [3])


@contract(["psycopg", "asyncpg"], LENT)
async def test_the_idempotency_key_is_stable_across_attempts_and_unique_per_call(lib):
    async def work(_):
        keys.append(str(uuid.UUID(lib.context.idempotency_key)))
        raise KeyError

    keys = []
    for id in ("1", "1", "2"):
        with pytest.raises(KeyError):
            await lib.run(work, id)
    assert keys[0] == keys[1] != keys[2]
