"""Runs six steps in serializable transactions on a pool of each library, and prints their outcomes.

The first connection of each pool goes to a standby. Usage: switchover_service.py LIBRARY URL
"""

import asyncio
import sys

from holdfast_client import UNAUTHENTICATED, HoldfastError, Service, StepCall, aio

library, url = sys.argv[1:]
calls = [StepCall(f"{library} {n}", "book", "do", 1) for n in range(6)]


def run(service):
    service.step("book")(lambda *_: None)
    for call in calls:
        try:
            service.run_step("book", call)
            print("ok")
        except HoldfastError as error:
            print(error.code)


async def run_async(connect):
    async def book(*_):
        pass

    service = aio.Service("bank", connect, token=UNAUTHENTICATED)
    service.step("book")(book)
    for call in calls:
        try:
            await service.run_step("book", call)
            print("ok")
        except HoldfastError as error:
            print(error.code)


def on_psycopg():
    import psycopg
    import psycopg_pool

    def configure(db):
        db.isolation_level = psycopg.IsolationLevel.SERIALIZABLE

    with psycopg_pool.ConnectionPool(url, min_size=1, configure=configure) as pool:
        run(Service("bank", pool.connection, token=UNAUTHENTICATED))


def on_sqlalchemy():
    import sqlalchemy.orm

    address = sqlalchemy.make_url(url).set(drivername="postgresql+psycopg2")
    engine = sqlalchemy.create_engine(address).execution_options(isolation_level="SERIALIZABLE")
    run(Service("bank", sqlalchemy.orm.sessionmaker(engine), token=UNAUTHENTICATED))


def on_django():
    from urllib.parse import urlsplit

    import django
    from django.conf import settings
    from django.db.backends.postgresql.psycopg_any import IsolationLevel

    from holdfast_client.django import Service as DjangoService

    at = urlsplit(url)
    database = {"NAME": at.path[1:], "HOST": at.hostname, "PORT": at.port, "USER": at.username}
    database.update(ENGINE="django.db.backends.postgresql", CONN_MAX_AGE=None)
    database.update(OPTIONS={"isolation_level": IsolationLevel.SERIALIZABLE})
    settings.configure(DATABASES={"default": database})
    django.setup()
    run(DjangoService("bank", token=UNAUTHENTICATED))


async def on_asyncpg():
    import asyncpg

    settings = {"default_transaction_isolation": "serializable"}
    async with asyncpg.create_pool(url, min_size=1, max_size=1, server_settings=settings) as pool:
        await run_async(pool.acquire)


async def on_async_sqlalchemy():
    import sqlalchemy
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

    address = sqlalchemy.make_url(url).set(drivername="postgresql+asyncpg")
    engine = create_async_engine(address).execution_options(isolation_level="SERIALIZABLE")
    await run_async(async_sessionmaker(engine))
    await engine.dispose()


if running := globals()[f"on_{library}"]():
    asyncio.run(running)
