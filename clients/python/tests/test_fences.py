"""A lock protects the writes of its holder, and their transactions until the commit."""

import asyncio
import random
import re
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from functools import partial

import asyncpg
import psycopg
import psycopg_pool
import pytest
from django.db import connections
from libraries import ASYNC, Library
from serving import Served
from support import on, raises
from test_round_trips import Proxy

from holdfast_client import LockLostError, StaleFenceError, aio, check_fence, once, outside, publish
from holdfast_client._coroutines import enter, settle
from holdfast_client.client import AsyncClient, Client


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with closing(Served(tmp_path_factory.mktemp("served"))) as server:
        yield server


@pytest.fixture
def client(server):
    with server.client() as client:
        yield client


@on("plain-psycopg", "session-psycopg", "core-psycopg2")
def test_loses_no_update_if_each_transaction_locks_twice(stack, client):
    stack.sql("insert into item (id) values (1)")

    def credit(key):
        def work():
            for amount in (1, 10):
                with client.lock("account"):
                    # This reads before it waits for the row, as a SELECT and an UPDATE would.
                    stack.execute(db, f"update item set n = (select n from item) + {amount}")
            time.sleep(0.05)

        with stack.transaction() as db:
            once(db, key, work, scope="credits")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(credit, "abcd"))
    assert stack.sql("select n from item") == [(44,)]


@on("plain-psycopg", "django-psycopg")
@pytest.mark.parametrize("wait_timeout_ms", [0, 50])
def test_times_out_until_the_commit_and_leaves_the_transaction_usable(stack, client, wait_timeout_ms):
    def take():
        with client.lock("account", wait_timeout_ms=wait_timeout_ms):
            pass

    def give_up():
        with stack.transaction() as db:

            def work():
                with raises("LOCK_NOT_ACQUIRED"):
                    take()
                stack.insert(db, 1)

            once(db, "second", work, scope="credits")
        if stack.layer == "django":
            db.db.close()

    with stack.transaction() as db, ThreadPoolExecutor(1) as pool:
        once(db, "first", take, scope="credits")
        pool.submit(give_up).result()
    with stack.transaction() as db:
        once(db, "third", take, scope="credits")
    assert stack.counts("item") == [1]


@on("plain-psycopg")
def test_rejects_an_earlier_holder(stack, client):
    def take():
        with client.lock("account"):
            pass

    with client.lock("account") as earlier:
        pass
    with stack.transaction() as db:
        once(db, "later", take, scope="credits")
    with raises("STALE_FENCE"), stack.transaction() as db:
        check_fence(db, earlier)


@on("plain-psycopg")
def test_loses_no_update_with_asyncio(stack, server):
    stack.sql("insert into item (id) values (1)")

    async def credit(client, key):
        async def work():
            async with client.lock("account"):
                await db.execute("update item set n = $1", await db.fetchval("select n from item") + 1)
            await asyncio.sleep(0.05)

        db = await asyncpg.connect(stack.place)
        try:
            async with db.transaction():
                await aio.once(db, key, work, scope="credits")
        finally:
            await db.close()

    async def main():
        async with server.client(AsyncClient) as client:
            await asyncio.gather(*(credit(client, key) for key in "abcd"))

    asyncio.run(main())
    assert stack.sql("select n from item") == [(4,)]


postgres = pytest.mark.parametrize("stack", ["plain-psycopg"], indirect=True)
libraries = pytest.mark.parametrize(
    ("stack", "name"),
    [
        *(("plain-psycopg", name) for name in ["django", "session", "core", "psycopg", *ASYNC]),
        ("plain-sqlite3", "django"),
    ],
    indirect=["stack"],
)


def expire(server):
    """Ends all leases, as a pause of their holders would."""
    with closing(sqlite3.connect(server.store, timeout=60)) as store, store:
        store.execute("update holdfast_lock set entries = '[]'")


class Bank:
    """Debits an account under a lock, by reading and then writing it."""

    def __init__(self, library, server):
        self.library, self.server = library, server
        self.client = server.client(AsyncClient if library.is_async else Client, fence=library.fence)

    @asynccontextmanager
    async def lock(self, name="account"):
        async with AsyncExitStack() as blocks:
            yield await enter(blocks, self.client.lock(name), self.library.is_async)

    async def write_alone(self, text):
        """Sends a single statement in autocommit mode."""
        library = self.library
        async with AsyncExitStack() as blocks:
            db = await enter(blocks, library.connect(), library.is_async)
            if library.is_sqlalchemy:
                options = {"isolation_level": "AUTOCOMMIT"}
                if "session" in library.name:
                    db = db.connection(execution_options=options)
                else:
                    db = db.execution_options(**options)
                db = await db if library.is_async else db
            elif "psycopg" in library.name:
                await settle(db.set_autocommit(True))
                blocks.push_async_callback(lambda: settle(db.set_autocommit(False)))
            await library.execute(db, text)

    async def debit(self, form, pause):
        library = self.library
        with suppress(LockLostError):
            async with self.lock():
                [(balance,)] = library.stack.sql("select n from item")
                await pause()
                text = f"update item set n = {balance - 1}"
                if form == "transaction":
                    async with library.transaction() as db:
                        await library.execute(db, text)
                elif form == "function" and library.stack.driver != "sqlite3":
                    await self.write_alone(f"select set_balance({balance - 1})")
                else:
                    await self.write_alone(f"{text} returning n")


@libraries
def test_confirmed_debits_equal_the_stored_ones_if_holders_are_paused_at_random(stack, server, name):
    library, rng, results = Library(name, "once", stack, pool_size=2), random.Random(185), []
    stack.sql("insert into item (id) values (1)")
    if stack.driver != "sqlite3":
        stack.sql(
            "create or replace function set_balance(int) returns void"
            " as 'update item set n = $1' language sql"
        )

    async def debit(bank):
        was_replaced = False

        async def pause():
            nonlocal was_replaced
            kind = rng.choice(["none", "expiry", "takeover"])
            if kind != "none":
                expire(server)
            if was_replaced := kind == "takeover":
                with outside():  # another process
                    await debit(bank)

        try:
            await bank.debit(rng.choice(["transaction", "statement", "function"]), pause)
        except StaleFenceError:
            results.append(("refused", was_replaced))
        else:
            results.append(("confirmed", was_replaced))

    async def body():
        bank = Bank(library, server)
        with closing(bank.client):
            for _ in range(20):
                await debit(bank)

    library.test(body)
    assert set(results) == {("confirmed", False), ("refused", True)}
    assert stack.sql("select -n from item") == [(results.count(("confirmed", False)),)]


@postgres
@pytest.mark.parametrize("name", ["django", "session", "psycopg", "async-session", "asyncpg"])
@pytest.mark.parametrize("pool_size", [4, 6])
def test_a_lock_inside_a_transaction_lasts_until_its_commit_even_if_the_pool_is_full(
    stack, server, name, pool_size
):
    library = Library(name, "once", stack, pool_size)
    stack.sql("insert into item (id) values (1)")

    async def debit(bank):
        async with library.transaction() as db:
            await library.execute(db, "select 1")
            async with bank.lock():
                # This reads before it waits for the row, as a SELECT and an UPDATE would.
                await library.execute(db, "update item set n = (select n from item) - 1")
            await asyncio.sleep(0.03) if library.is_async else time.sleep(0.03)
        if name == "django":
            connections.close_all()

    async def body():
        bank = Bank(library, server)
        with closing(bank.client), ThreadPoolExecutor(4) as threads:
            if library.is_async:
                await asyncio.gather(*(debit(bank) for _ in range(8)))
            else:
                list(threads.map(library.function(debit), [bank] * 8))

    library.test(body)
    assert stack.sql("select n from item") == [(-8,)]


@pytest.fixture
def pool(stack):
    with psycopg_pool.ConnectionPool(stack.place, min_size=3) as pool:
        yield pool


@postgres
def test_correct_programs_are_not_refused(stack, server, pool):
    with server.client(fence=pool) as client:
        with client.lock("a") as lock, client.lock("b"), pool.connection() as one, pool.connection() as two:
            stack.insert(one, 1)
            once(two, "key", lambda: publish(two, "t", "e", 1, key="k"), scope="ada")
        with client.lock("a") as lock, pool.connection() as db:
            check_fence(db, lock)
            stack.insert(db, 2)
        with pool.connection() as db:
            for id in (3, 4):
                with client.lock("twice"):
                    stack.insert(db, id)
        with client.lock("a"), pool.connection() as db:
            db.execute("set transaction isolation level repeatable read")
            stack.insert(db, 5)
        with pytest.raises(LockLostError), client.lock("a"):
            expire(server)
            with outside(), client.lock("a"):
                pass
            with pool.connection() as db:
                assert db.execute("select count(*) from item").fetchone() == (5,)
            with raises("STALE_FENCE"), pool.connection() as db:
                publish(db, "t", "e", 2, key="k")
            with outside(), pool.connection() as db:
                stack.insert(db, 6)  # records the loss
        with pool.connection() as db:
            stack.insert(db, 7)
    assert stack.counts("item", "holdfast_outbox") == [7, 1]


@postgres
def test_a_lock_that_is_newer_than_the_snapshot_is_refused(stack, server, pool):
    def work():
        with client.lock("seat"):
            stack.insert(db, 1)

    with server.client(fence=pool) as client:
        for run in (work, lambda: once(db, "key", work, scope="ada")):
            with raises("UNSUPPORTED", "newer than the snapshot"), pool.connection() as db:
                db.execute("set transaction isolation level repeatable read")
                db.execute("select 1")
                run()
    assert stack.counts("item") == [0]


@postgres
def test_excludes_a_holder_of_the_previous_release_which_calls_check_fence(stack, server, pool):
    with server.client(fence=pool) as new, server.client() as old:
        with raises("STALE_FENCE"), new.lock("a"):
            expire(server)
            with outside(), old.lock("a") as lock, pool.connection() as db:
                check_fence(db, lock)
            with pool.connection() as db:
                stack.insert(db, 1)
        with raises("STALE_FENCE"), old.lock("a") as lock:
            expire(server)
            with new.lock("a"):
                pass
            with pool.connection() as db:
                check_fence(db, lock)


@postgres
def test_a_lock_of_another_namespace_with_the_same_name_fences_nobody(stack, server, pool):
    row = "'a', 1e18, 'someone', 'redis', 'other', 1e15"
    stack.sql(
        "insert into holdfast_fence (resource, token, holder, engine, namespace, expires_at_ms)"
        f" values ({row})"
    )
    with server.client(fence=pool) as client, client.lock("a"), pool.connection() as db:
        stack.insert(db, 1)
    assert stack.sql("select holder from holdfast_fence where resource = 'a'") == [("someone",)]
    assert stack.counts("item", "holdfast_fence") == [1, 2]


@postgres
def test_a_lock_must_know_its_database_and_be_able_to_watch_it(stack, server):
    with server.client(fence=None) as client, stack.connect() as db:

        def work():
            with client.lock("a"):
                pass

        with raises("CONFIG_INVALID", "fence=False"):
            work()
        once(db, "key", work, scope="ada")
        db.commit()
        with client.lock("a", fence=db):
            stack.insert(db, 1)
        with raises("CONFIG_INVALID", "cannot watch"), closing(sqlite3.connect(":memory:")) as other:
            client.lock("a", fence=other)


@postgres
def test_the_texts_of_the_statements_do_not_depend_on_the_locks(stack, server):
    proxy = Proxy(stack.place)

    def work(name):
        with client.lock(name):
            pass

    with (
        proxy.listener,
        psycopg.connect(proxy.url, prepare_threshold=None) as db,
        server.client(fence=db) as client,
    ):
        texts = []
        for name in map(str, range(12)):
            with client.lock(name):
                db.execute("update item set n = 1")
                db.commit()
            once(db, name, partial(work, name), scope="ada")
            db.commit()
            texts.append(set(re.findall(rb"(?s)(?:P\0\0..\0|Q\0\0..)([ -~\n]{5,})\0", bytes(proxy.sent))))
    assert len(texts[1]) > 5
    assert texts[-1] == texts[1]
