"""Each database library behind one interface, with a pool of one connection where the library has a pool.

Tests are coroutines. With a synchronous library they never suspend.
"""

import asyncio
import os
import sqlite3
from contextlib import AsyncExitStack, asynccontextmanager, closing, nullcontext
from functools import partial

import asyncpg
import psycopg2
import psycopg_pool
import sqlalchemy
from django.db import connections, transaction
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

import holdfast_client
from holdfast_client import UNAUTHENTICATED, Event, StepCall, aio
from holdfast_client._coroutines import enter, run_blocking, settle

SYNC = ["django", "session", "core", "psycopg", "psycopg2", "sqlite3"]
ASYNC = ["async-session", "async-core", "async-psycopg", "asyncpg"]
PHASES = ["do"] if os.environ.get("HOLDFAST_TEST_SHORT") else ["do", "compensate", "try", "confirm", "cancel"]
LENT = ["event", *PHASES]
PLACES = ["once", *LENT]


class Library:
    def __init__(self, name, place, stack, pool_size=1):
        self.pool_size = pool_size
        self.name, self.place, self.stack = name, place, stack
        self.is_async = name in ASYNC
        self.is_sqlalchemy = name.endswith(("session", "core"))
        self.api = aio if self.is_async else holdfast_client
        self._begun = set()

    def test(self, body):
        """Runs `body()`, and checks that it has left no connection in a transaction."""

        async def main():
            async with AsyncExitStack() as resources:
                self.connect = await self._open(resources)
                await body()
                if self.stack.driver != "sqlite3":
                    busy = "datname = current_database() and state like 'idle in transaction%'"
                    assert self.stack.sql(f"select query from pg_stat_activity where {busy}") == []

        asyncio.run(asyncio.wait_for(main(), 120)) if self.is_async else run_blocking(main())

    def ids(self):
        return [id for (id,) in self.stack.sql("select id from item order by id")]

    def function(self, work):
        """Turns a coroutine function into the kind of function that this library's users write."""
        return work if self.is_async else lambda *args: run_blocking(work(*args))

    async def run(self, work, id="1"):
        """Runs `work(db)` as the kind of callback that `self.place` names, and commits.

        `self.context` is set to the event or step context that the callback received.
        """
        if self.place == "once":
            async with self.transaction() as db:
                return await self.once(db, id, partial(work, db))

        async def function(db, *rest):
            self.context = rest[-1]
            if getattr(self.context, "phase", "event") == self.place:
                return await work(db)

        service, phase = (
            self.api.Service("test", self.connect, token=UNAUTHENTICATED),
            self.function(function),
        )
        service.on("t", "e")(phase)
        service.step("step")(phase).compensate(phase)
        tcc = service.tcc("tcc")(phase)
        tcc.confirm(phase), tcc.cancel(phase)
        if self.place == "event":
            return await settle(service.handle_event(Event("t", "e", 1, id, "one key")))
        action, first = ("step", "do") if self.place in ("do", "compensate") else ("tcc", "try")
        if self.place != first and id not in self._begun:
            self._begun.add(id)
            await settle(service.run_step(action, StepCall(id, "s", first, 1)))
        await settle(service.run_step(action, StepCall(id, "s", self.place, 1)))

    async def once(self, db, key, work, **options):
        return await settle(self.api.once(db, key, self.function(work), **{"scope": "tests", **options}))

    @asynccontextmanager
    async def transaction(self):
        async with AsyncExitStack() as stack:
            db = await enter(stack, self.connect(), self.is_async)
            if self.is_sqlalchemy:
                await enter(stack, db.begin(), self.is_async)
            elif self.name in ("psycopg2", "sqlite3"):
                stack.enter_context(db)
            else:
                await stack.enter_async_context(self.nested(db))
            yield db

    @asynccontextmanager
    async def nested(self, db):
        """The library's own nested transaction."""
        async with AsyncExitStack() as stack:
            if self.name == "django":
                stack.enter_context(transaction.atomic(db.alias))
            elif self.name in ("psycopg2", "sqlite3"):
                db.cursor().execute("savepoint own")

                @stack.push
                def undo(error, *_):
                    db.cursor().execute("rollback to own" if error else "release own")

            else:
                await enter(
                    stack, db.begin_nested() if self.is_sqlalchemy else db.transaction(), self.is_async
                )
            yield

    async def execute(self, db, text):
        if self.is_sqlalchemy:
            return await settle(db.execute(sqlalchemy.text(text)))
        return await settle((db if self.name == "asyncpg" else db.cursor()).execute(text))

    async def insert(self, db, id):
        await self.execute(db, f"insert into item (id) values ({id})")

    async def writers(self, db, id):
        """Returns a function for each way in which code can write later through `db`."""
        text = f"insert into item (id) values ({id})"
        writers = [partial(self.insert, db, id), partial(self.api.publish, db, "t", "e", 1, key="k")]
        if self.name == "asyncpg":
            return [*writers, partial(db.execute, text), (await db.prepare(text)).fetch]
        if not self.is_sqlalchemy:
            cursor = db.cursor()
            return [*writers, partial(cursor.execute, text), partial(cursor.executemany, text, [()])]
        connection = await settle(db.connection()) if "session" in self.name else db
        return [
            *writers,
            partial(db.scalar, sqlalchemy.text(text)),
            partial(connection.exec_driver_sql, text),
        ]

    async def _open(self, resources):
        place, name = self.stack.place, self.name
        if name == "django":
            resources.callback(connections.close_all)
            self.fence = connections[self.stack.driver]
            return lambda: nullcontext(connections[self.stack.driver])
        if self.is_sqlalchemy:
            driver = "asyncpg" if self.is_async else "psycopg"
            url = sqlalchemy.make_url(place).set(drivername=f"postgresql+{driver}")
            create = create_async_engine if self.is_async else sqlalchemy.create_engine
            engine = create(url, pool_size=self.pool_size, max_overflow=0)
            resources.push_async_callback(lambda: settle(engine.dispose()))
            self.fence = engine
            self.sessions = sqlalchemy.orm.sessionmaker(None if self.is_async else engine)
            if "core" in name:
                return engine.connect
            if self.is_async:
                return async_sessionmaker(engine, sync_session_class=self.sessions.class_)
            return self.sessions
        if name == "asyncpg":
            pool = asyncpg.create_pool(place, min_size=1, max_size=self.pool_size)
            self.fence = await resources.enter_async_context(pool)
            return pool.acquire
        if name.endswith("psycopg"):
            kind = psycopg_pool.AsyncConnectionPool if self.is_async else psycopg_pool.ConnectionPool
            self.fence = await enter(
                resources, kind(place, min_size=self.pool_size, open=False), self.is_async
            )
            return self.fence.connection
        opened = (
            psycopg2.connect(place) if name == "psycopg2" else sqlite3.connect(place, check_same_thread=False)
        )
        return partial(nullcontext, resources.enter_context(closing(opened)))
