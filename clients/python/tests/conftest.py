"""Real databases, whose tables Django's `migrate` has created.

Run the tests with `npm run test:long -- --project python`.
"""

import os
import sqlite3
import uuid
from contextlib import closing, contextmanager
from urllib.parse import urlsplit

import django
import psycopg
import psycopg2.extras
import pytest
import sqlalchemy.orm
from django.conf import settings
from django.core.management import call_command
from django.db import connections, transaction
from support import STACKS

from holdfast_client import UNAUTHENTICATED, Service


@pytest.fixture(scope="session")
def places(tmp_path_factory):
    server = urlsplit(os.environ["HOLDFAST_TEST_POSTGRES_URL"])
    name = f"t_{uuid.uuid4().hex}"
    url = server._replace(path=f"/{name}").geturl()
    file = str(tmp_path_factory.mktemp("sqlite") / "test.db")
    postgres = {"NAME": name, "HOST": server.hostname, "PORT": server.port, "USER": server.username}
    postgres.update(ENGINE="django.db.backends.postgresql", PASSWORD=server.password)
    settings.configure(
        INSTALLED_APPS=["holdfast_client.django"],
        DATABASES={
            "default": postgres,
            "pooled": {**postgres, "OPTIONS": {"pool": {"min_size": 1, "max_size": 2, "timeout": 5}}},
            "sqlite3": {"ENGINE": "django.db.backends.sqlite3", "NAME": file},
            "psycopg": {**postgres},
        },
    )
    django.setup()
    with psycopg.connect(server.geturl(), autocommit=True) as admin:
        admin.execute(f"create database {name}")
        for alias in ("sqlite3", "psycopg"):
            call_command("migrate", database=alias, verbosity=0)
        yield {"sqlite3": file, "psycopg": url, "psycopg2": url}
        connections["pooled"].close_pool()
        admin.execute(f"drop database {name} with (force)")


@pytest.fixture(params=STACKS)
def stack(request, places):
    layer, driver = request.param.split("-")
    stack = Stack(layer, driver, places[driver])
    with closing(stack.observer):
        for table in ("outbox", "outbox_later", "work_request", "idempotency_record", "fence"):
            stack.sql(f"delete from holdfast_{table}")
        stack.sql("drop table if exists item" + ("" if driver == "sqlite3" else " cascade"))
        stack.sql("create table item (id integer primary key, n integer default 0, version bigint)")
        yield stack


class Stack:
    """One combination of a data layer (such as an ORM) and a driver, used as an application would."""

    def __init__(self, layer, driver, place):
        self.layer, self.driver, self.place = layer, driver, place
        is_file = driver == "sqlite3"
        self.observer = (
            sqlite3.connect(place, isolation_level=None)
            if is_file
            else psycopg.connect(place, autocommit=True, options="-c search_path=public,holdfast")
        )

    def sql(self, text):
        """Runs SQL on a separate connection, which sees only committed rows."""
        cursor = self.observer.execute(text)
        return cursor.fetchall() if cursor.description else None

    def counts(self, *tables):
        return [self.sql(f"select count(*) from {table}")[0][0] for table in tables]

    def service(self, **phases):
        """Returns a service with the action "a", whose phases are `do` and optionally `compensate`."""
        service = Service("test", self.connect, token=UNAUTHENTICATED)
        action = service.step("a")(phases["do"])
        if "compensate" in phases:
            action.compensate(phases["compensate"])
        return service

    def insert(self, cursor, id):
        self.execute(cursor, f"insert into item (id) values ({id})")

    def execute(self, cursor, text):
        if self.layer not in ("plain", "django"):
            cursor.execute(sqlalchemy.text(text))
        else:
            (cursor if hasattr(cursor, "fetchone") else cursor.cursor()).execute(text)

    @contextmanager
    def connect(self, autocommit=False):
        if self.layer == "django":
            opened = connections[self.driver]
        elif self.layer != "plain":
            url = f"sqlite:///{self.place}"
            if self.driver != "sqlite3":
                url = urlsplit(self.place)._replace(scheme=f"postgresql+{self.driver}").geturl()
            options = {"isolation_level": "AUTOCOMMIT"} if autocommit else {}
            engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool, **options)
            opened = sqlalchemy.orm.Session(engine) if self.layer == "session" else engine.connect()
        elif self.driver == "sqlite3":
            opened = sqlite3.connect(self.place, timeout=60, isolation_level=None if autocommit else "")
            opened.row_factory = lambda cursor, row: {"row": row}
        elif self.driver == "psycopg":
            opened = psycopg.connect(self.place, autocommit=autocommit, row_factory=psycopg.rows.dict_row)
        else:
            opened = psycopg2.connect(self.place, cursor_factory=psycopg2.extras.RealDictCursor)
            opened.autocommit = autocommit
        with closing(opened):
            yield opened

    @contextmanager
    def transaction(self):
        with self.connect() as connection:
            if self.layer == "django":
                with transaction.atomic(using=self.driver):
                    yield connection.cursor()
            else:
                yield connection.cursor() if self.layer == "plain" else connection
                connection.commit()
