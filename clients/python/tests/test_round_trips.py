"""Counts what the calls send to PostgreSQL, in a proxy between the driver and the server."""

import asyncio
import re
import select
import socket
import threading
from contextlib import contextmanager, suppress
from itertools import count
from urllib.parse import urlsplit

import asyncpg
import psycopg
import pytest
from support import on

from holdfast_client import (
    UNAUTHENTICATED,
    Event,
    NewEvent,
    Service,
    aio,
    handle,
    once,
    publish_many,
    start_work,
)

INSERT = "insert into item (id) select coalesce(max(id), 0) + 1 from item"


class Proxy:
    def __init__(self, url):
        self.trips, self.sent = 0, bytearray()
        self._server = urlsplit(url)
        self.listener = socket.create_server(("127.0.0.1", 0))
        credentials = self._server.netloc.rpartition("@")[0]
        self.url = self._server._replace(
            netloc=f"{credentials}@127.0.0.1:{self.listener.getsockname()[1]}"
        ).geturl()
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with suppress(OSError):
            while True:
                threading.Thread(target=self._forward, args=self.listener.accept()[:1], daemon=True).start()

    def _forward(self, client):
        """Each reply ends with the message ReadyForQuery, whose type is Z and whose length is 5."""
        address = (self._server.hostname, self._server.port)
        with suppress(OSError), client, socket.create_connection(address) as server:
            while True:
                source = select.select([client, server], [], [])[0][0]
                if not (data := source.recv(1 << 20)):
                    return
                if source is client:
                    self.sent += data
                else:
                    self.trips += data.count(b"Z\0\0\0\5")
                (server if source is client else client).sendall(data)


@pytest.fixture
def proxy(stack):
    proxy = Proxy(stack.place)
    stack.place = proxy.url
    with proxy.listener:
        yield proxy


def usual_trips(proxy, call):
    """Returns the round trips of a call after the driver has prepared its statements."""
    for n in range(12):
        before = proxy.trips
        call(str(n))
    return proxy.trips - before


@pytest.mark.parametrize(
    ("stack", "is_traced", "trips"),
    [("plain-psycopg", False, 4), ("plain-psycopg", True, 6), ("plain-psycopg2", False, 6)],
    indirect=["stack"],
)
def test_round_trips_of_once_and_handlers_with_their_write(stack, proxy, is_traced, trips):
    with stack.connect() as db:
        if is_traced:
            db.cursor_factory = type("Traced", (psycopg.Cursor,), {})

        def write(*_):
            db.cursor().execute(INSERT)

        def call_once(key):
            once(db, key, write, scope="ada")
            db.commit()

        def call_handle(id):
            handle(db, Event("t", "e", 1, id), write, consumer="c")
            db.commit()

        @contextmanager
        def connect():
            yield db

        service = Service("s", connect, token=UNAUTHENTICATED)
        service.on("t", "e")(write)
        calls = [call_once, call_handle, lambda id: service.handle_event(Event("t", "e", 1, id))]
        assert [usual_trips(proxy, call) for call in calls] == [trips] * 3
    assert stack.counts("item") == [36]


@pytest.mark.parametrize("stack", ["plain-psycopg"], indirect=True)
@pytest.mark.parametrize("connect", [asyncpg.connect, psycopg.AsyncConnection.connect])
def test_with_asyncio_the_result_of_once_takes_one_more(stack, proxy, connect):
    async def main():
        db = await connect(stack.place)

        async def write(*_):
            await db.execute(INSERT)

        async def usual(call):
            for n in range(12):
                before = proxy.trips
                async with db.transaction():
                    await call(str(n))
            return proxy.trips - before

        try:
            assert await usual(lambda key: aio.once(db, key, write, scope="ada")) == 7
            assert await usual(lambda id: aio.handle(db, Event("t", "e", 1, id), write, consumer="c")) == 6
        finally:
            await db.close()

    asyncio.run(main())


@pytest.mark.parametrize("stack", ["plain-psycopg"], indirect=True)
@pytest.mark.parametrize("threshold", [None, 5])
def test_values_stay_parameters_and_psycopg_decides_what_is_prepared(stack, threshold):
    with psycopg.connect(stack.place, prepare_threshold=threshold) as db:
        for n in range(8):
            assert once(db, f"secret {n}", lambda: "secret é", scope="ada") == "secret é"
            db.commit()
        prepared = [text for (text,) in db.execute("select statement from pg_prepared_statements")]
    assert len(prepared) == (2 if threshold else 0)
    assert "secret" not in "".join(prepared)


@on("plain-psycopg")
def test_once_reuses_the_names_of_its_savepoints(stack, proxy):
    with stack.connect() as db:
        for n in range(20):
            once(db, str(n), lambda n=n: once(db, f"inner {n}", lambda: n, scope="ada"), scope="ada")
            db.commit()
    names = set(re.findall(rb"savepoint (\w+)", bytes(proxy.sent)))
    assert 0 < len(names) <= 4


@pytest.mark.parametrize("stack", ["plain-psycopg"], indirect=True)
def test_works_if_psycopg_prepares_every_statement(stack):
    async def main():
        async with await psycopg.AsyncConnection.connect(stack.place, prepare_threshold=0) as db:
            assert await aio.once(db, "a", lambda: 1, scope="ada") == 1

    asyncio.run(main())
    with psycopg.connect(stack.place, prepare_threshold=0) as db:
        assert once(db, "a", lambda: 2, scope="ada") == 1
        assert once(db, "b", lambda: 2, scope="ada") == 2


@on("plain-psycopg", "session-psycopg", "core-psycopg2")
def test_publishes_200_events_in_at_most_five_round_trips(stack, proxy):
    with stack.connect() as db:

        def call(prefix):
            publish_many(db, "t", [NewEvent("e", n, key=n, id=f"{prefix}/{n}") for n in range(200)])
            db.commit()

        assert usual_trips(proxy, call) <= 5


@pytest.mark.parametrize("stack", ["plain-psycopg"], indirect=True)
def test_start_work_keeps_no_plan_from_when_the_table_was_empty(stack):
    ids = map(str, count())
    stack.sql("vacuum analyze holdfast_work_request")
    with stack.connect() as db:
        for _ in range(20):
            start_work(db, "job", id=next(ids))
        db.commit()
        stack.sql(
            "insert into holdfast_work_request (request_id, name)"
            " select 'waiting-' || n, 'job' from generate_series(1, 10000) as n"
        )
        rows_read = "select seq_tup_read from pg_stat_xact_all_tables where relname = 'holdfast_work_request'"
        before = db.execute(rows_read).fetchone()["seq_tup_read"]
        start_work(db, "job", id=next(ids))
        assert db.execute(rows_read).fetchone()["seq_tup_read"] == before
