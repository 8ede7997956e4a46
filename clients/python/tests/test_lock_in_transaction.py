"""A lock that is acquired inside `once` protects the transaction until its commit."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import asyncpg
import pytest
from serving import Served
from support import on, raises

from holdfast_client import aio, check_fence, once
from holdfast_client.client import AsyncClient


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
