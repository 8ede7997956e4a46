"""Django, Alembic and `holdfast migrate` create the same tables."""

import io
import os
import re
import sqlite3
import subprocess
import sys
import uuid
from contextlib import closing, contextmanager
from importlib import import_module
from pkgutil import iter_modules
from types import SimpleNamespace

import psycopg
import pytest
import sqlalchemy
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations
from support import CLI, raises

from holdfast_client import Event, alembic, check_fence, handle, migrate, publish
from holdfast_client._schema import SCHEMA_VERSION, definitions
from holdfast_client.django import migrations

CATALOG = {
    "sqlite3": [
        "select name, sql from sqlite_master where tbl_name like 'holdfast%'",
        "select * from holdfast_schema",
    ],
    "psycopg": [
        "select table_name, column_name, ordinal_position, data_type, is_nullable, column_default"
        " from information_schema.columns where table_schema = 'holdfast'",
        "select relname, reloptions::text, relacl::text"
        " from pg_class where relnamespace = 'holdfast'::regnamespace",
        "select indexdef from pg_indexes where schemaname = 'holdfast'",
        "select pg_get_constraintdef(oid) from pg_constraint where connamespace = 'holdfast'::regnamespace",
        "select pg_get_functiondef(oid) from pg_proc where pronamespace = 'holdfast'::regnamespace",
        "select * from holdfast.holdfast_schema",
    ],
}


def connect(driver, place):
    return closing((sqlite3 if driver == "sqlite3" else psycopg).connect(place))


def describe(driver, place):
    with connect(driver, place) as db:
        *catalog, schema = [sorted(map(str, db.execute(text))) for text in CATALOG[driver]]
    if driver == "sqlite3":
        # SQLite keeps the text of a definition, and ALTER TABLE spaces a new column in its own way.
        catalog = [[re.sub(r"(?:\\n| )*([,)])(?:\\n| )*", r"\1", row) for row in rows] for rows in catalog]
    # Each store generates its own random id.
    return [*catalog, [re.sub(r"'[0-9a-f]{32}'", "an identity", row) for row in schema]]


@contextmanager
def empty(driver, folder):
    name = f"t_{uuid.uuid4().hex}"
    if driver == "sqlite3":
        yield str(folder / name), sqlalchemy.create_engine(f"sqlite:///{folder / name}")
        return
    server = os.environ["HOLDFAST_TEST_POSTGRES_URL"]
    url = sqlalchemy.make_url(server).set(database=name)
    with psycopg.connect(server, autocommit=True) as admin:
        admin.execute(f"create database {name}")
        engine = sqlalchemy.create_engine(
            url.set(drivername="postgresql+psycopg2"), poolclass=sqlalchemy.NullPool
        )
        yield url.render_as_string(hide_password=False), engine
        admin.execute(f"drop database {name} with (force)")


@pytest.mark.parametrize("driver", CATALOG)
def test_all_tools_create_the_same_tables(driver, places, tmp_path):
    with empty(driver, tmp_path) as (place, _):
        store = f"sqlite:{place}" if driver == "sqlite3" else place
        subprocess.run([*CLI, "migrate", "--store", store], check=True)
        with connect(driver, place) as db:
            expected = describe(driver, place)
            migrate(db)  # finds nothing to do
            db.commit()
        assert describe(driver, place) == expected
    assert describe(driver, places[driver]) == expected  # Django

    with empty(driver, tmp_path) as (place, engine), engine.connect() as connection:
        with Operations.context(MigrationContext.configure(connection)):
            alembic.upgrade()
        connection.commit()
        assert describe(driver, place) == expected
        for include_name in (None, alembic.include_name):
            options = {"include_schemas": True, "include_name": include_name}
            changes = compare_metadata(
                MigrationContext.configure(connection, opts=options), sqlalchemy.MetaData()
            )
            assert bool(changes) == (include_name is None)

    with empty(driver, tmp_path) as (place, engine), connect(driver, place) as db:
        options = {"as_sql": True, "output_buffer": (script := io.StringIO())}
        with Operations.context(MigrationContext.configure(dialect_name=engine.name, opts=options)):
            alembic.upgrade()
        (db.executescript if driver == "sqlite3" else db.execute)(script.getvalue())
        db.commit()
        assert describe(driver, place) == expected


def test_rejects_tables_that_are_too_new():
    with closing(sqlite3.connect(":memory:")) as db:
        migrate(db)
        db.execute("update holdfast_schema set version = 99")
        migrate(db)
        db.execute("update holdfast_schema set readable_from = 99")
        with raises("SCHEMA_VERSION_MISMATCH"):
            migrate(db)


def test_django_has_a_migration_for_the_newest_tables():
    newest = max(module.name for module in iter_modules(migrations.__path__))
    versions = len(definitions(True, "holdfast")["versions"])
    assert import_module(f"{migrations.__name__}.{newest}").VERSION == versions == SCHEMA_VERSION


@pytest.mark.parametrize("driver", CATALOG)
def test_writes_nothing_to_tables_that_are_too_new(driver, tmp_path):
    with empty(driver, tmp_path) as (place, _), connect(driver, place) as db:
        migrate(db)
        prefix = "holdfast." if driver == "psycopg" else ""
        db.execute(f"update {prefix}holdfast_schema set version = 99, readable_from = 99")
        for write in (
            lambda: publish(db, "t", "e", 1, key="k"),
            lambda: handle(db, Event("t", "e", 1, "m"), print, consumer="c"),
            lambda: check_fence(db, SimpleNamespace(name="n", token=1, holder="h")),
        ):
            with raises("SCHEMA_VERSION_MISMATCH"):
                write()
        assert db.execute(f"select * from {prefix}holdfast_outbox").fetchall() == []


def test_migrate_times_out_if_another_transaction_blocks_it(tmp_path):
    with empty("psycopg", tmp_path) as (place, _), connect("psycopg", place) as db:
        db.execute("create schema holdfast")
        db.commit()
        with connect("psycopg", place) as other, raises("LOCK_TIMEOUT"):
            other.execute("create table holdfast.holdfast_outbox ()")
            migrate(db)


@pytest.mark.parametrize("driver", CATALOG)
def test_django_applies_the_printed_sql_twice(driver, places, tmp_path):
    dialect = "sqlite" if driver == "sqlite3" else "postgres"
    script = subprocess.check_output([*CLI, "migrate", "--print", "--dialect", dialect], text=True)
    package = tmp_path / "shop" / "migrations"
    package.mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "0001_holdfast.py").write_text(
        "from django.db import migrations as m\n"
        f"class Migration(m.Migration): operations = [m.RunSQL({script!r}, m.RunSQL.noop)]"
    )
    with empty(driver, tmp_path) as (place, engine):
        url = engine.url
        database = {"NAME": url.database, "HOST": url.host, "PORT": url.port, "USER": url.username}
        backend = "sqlite3" if driver == "sqlite3" else "postgresql"
        database.update(ENGINE=f"django.db.backends.{backend}", PASSWORD=url.password)
        (tmp_path / "own.py").write_text(f"INSTALLED_APPS = ['shop']\nDATABASES = dict(default={database})")
        for target in ("0001", "zero", "0001"):
            command = [sys.executable, "-m", "django", "migrate", "shop", target, "--settings", "own"]
            subprocess.run(command, cwd=tmp_path, check=True)
        assert describe(driver, place) == describe(driver, places[driver])


def test_names_row_level_security_that_hides_the_schema_version(tmp_path):
    role = f"t_{uuid.uuid4().hex}"
    with empty("psycopg", tmp_path) as (place, _), connect("psycopg", place) as db:
        migrate(db)
        db.execute(f"create role {role}; grant usage on schema holdfast to {role}")
        db.execute(f"grant select on holdfast.holdfast_schema to {role}")
        db.execute(f"alter table holdfast.holdfast_schema enable row level security; set local role {role}")
        with raises("SCHEMA_VERSION_MISMATCH", "row-level security"):
            publish(db, "orders", "placed", 1, key="o-1")
