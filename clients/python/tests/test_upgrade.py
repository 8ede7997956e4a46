"""Python, Django and Alembic upgrade the stores of earlier releases, as `holdfast migrate` does."""

import asyncio
import io
import re
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import asyncpg
import psycopg
import pytest
from alembic.migration import MigrationContext
from alembic.operations import Operations
from support import CLI, raises, until
from test_tables import CATALOG, connect, describe, empty

from holdfast_client import aio, alembic, migrate

FROZEN = Path(__file__).parents[3] / "test/system/frozen"
DIALECTS = {"sqlite3": "sqlite", "psycopg": "postgres"}
# More than a transaction indexes by itself.
SCHEDULES = """with recursive numbers (n) as (select 1 union all select n + 1 from numbers where n < 2000)
    insert into {}holdfast_work_schedule (name, last_tick_ms, cron, timezone, work_key, input)
    select 'digest/' || n, 0, '0 0 * * *', 'UTC', 'customer ' || n, '{}' from numbers"""


@contextmanager
def restored(driver, folder, dump="dumps/0.1.0-22614157"):
    text = (FROZEN / f"{dump}.{DIALECTS[driver]}.sql").read_text("utf-8")
    with empty(driver, folder) as (place, engine):
        with connect(driver, place) as db:
            if driver == "sqlite3":
                db.executescript(text)
            else:
                db.autocommit = True
                db.execute(re.sub(r"(?m)^PREPARE TRANSACTION .*$", "ROLLBACK;", text))
            db.execute(SCHEDULES.format("" if driver == "sqlite3" else "holdfast.", "1" * 1000))
            db.commit()
        yield place, engine


def upgraded_by_the_command(driver, folder):
    with restored(driver, folder) as (place, _):
        store = f"sqlite:{place}" if driver == "sqlite3" else place
        subprocess.run([*CLI, "migrate", "--store", store], check=True)
        return describe(driver, place)


def in_autocommit(driver, place, engine, folder):
    db = (
        sqlite3.connect(place, isolation_level=None)
        if driver == "sqlite3"
        else psycopg.connect(place, autocommit=True)
    )
    with closing(db):
        migrate(db)


def with_alembic(driver, place, engine, folder):
    with engine.connect() as connection:
        context = MigrationContext.configure(connection, opts={"transactional_ddl": True})
        with Operations.context(context), context.begin_transaction():
            alembic.upgrade()


def with_django(driver, place, engine, folder):
    """The project has applied the first migration with the previous release."""
    url = engine.url
    database = {"NAME": url.database, "HOST": url.host, "PORT": url.port, "USER": url.username}
    backend = "sqlite3" if driver == "sqlite3" else "postgresql"
    database.update(ENGINE=f"django.db.backends.{backend}", PASSWORD=url.password)
    settings = f"INSTALLED_APPS = ['holdfast_client.django']\nDATABASES = dict(default={database})"
    (folder / "own.py").write_text(settings)
    for arguments in (["holdfast", "0001", "--fake"], []):
        command = [sys.executable, "-m", "django", "migrate", *arguments, "--settings", "own"]
        subprocess.run(command, cwd=folder, check=True)


@pytest.mark.parametrize("driver", CATALOG)
@pytest.mark.parametrize("upgrade", [in_autocommit, with_alembic, with_django])
def test_upgrades_a_store_with_a_large_table(driver, upgrade, tmp_path):
    with restored(driver, tmp_path) as (place, engine):
        upgrade(driver, place, engine, tmp_path)
        assert describe(driver, place) == upgraded_by_the_command(driver, tmp_path)


def test_upgrades_with_asyncpg(tmp_path):
    async def upgrade(place):
        db = await asyncpg.connect(place, server_settings={"statement_timeout": "60s"})
        await aio.migrate(db)
        assert await db.fetchval("show statement_timeout") == "1min"
        await db.close()

    with restored("psycopg", tmp_path) as (place, _):
        asyncio.run(upgrade(place))
        assert describe("psycopg", place) == upgraded_by_the_command("psycopg", tmp_path)


@pytest.mark.parametrize("dump", sorted(path.name for path in FROZEN.glob("dumps/*.sqlite.sql")))
@pytest.mark.parametrize("is_offline", [False, True])
def test_adds_only_the_missing_columns_on_sqlite(dump, is_offline, tmp_path):
    name = f"dumps/{dump.removesuffix('.sqlite.sql')}"
    with restored("sqlite3", tmp_path, name) as (place, _), connect("sqlite3", place) as db:
        if is_offline:
            options = {"as_sql": True, "output_buffer": (script := io.StringIO())}
            with Operations.context(MigrationContext.configure(dialect_name="sqlite", opts=options)):
                alembic.upgrade()
            db.executescript(script.getvalue())
        else:
            migrate(db)
        db.commit()
        assert db.execute("select count(server_run) <= count(*) from holdfast_id_counter").fetchone() == (1,)
        assert db.execute("select count(rejected_mark) from holdfast_queue_group").fetchone() == (0,)
        assert db.execute("select version > 1 from holdfast_schema").fetchone() == (1,)


def test_leaves_the_index_of_a_large_table_if_it_runs_in_a_transaction(tmp_path, caplog):
    with restored("psycopg", tmp_path) as (place, engine):
        with connect("psycopg", place) as db:
            migrate(db)
            db.commit()
        assert "index work_schedule_key in a transaction; call migrate in autocommit mode" in caplog.text
        in_autocommit("psycopg", place, engine, tmp_path)
        assert describe("psycopg", place) == upgraded_by_the_command("psycopg", tmp_path)


def test_waits_for_a_lock_and_finishes_after_a_killed_build(tmp_path, caplog):
    builder = (
        "from pg_stat_progress_create_index"
        " where datname = current_database() and phase = 'waiting for old snapshots'"
    )
    with restored("psycopg", tmp_path) as (place, engine), ThreadPoolExecutor() as threads:
        with (
            connect("psycopg", place) as backup,
            connect("psycopg", place) as report,
            psycopg.connect(place, autocommit=True) as operator,
        ):
            report.execute("set transaction isolation level repeatable read; select 1")
            backup.execute("lock holdfast.holdfast_id_counter in access share mode")
            killed = threads.submit(in_autocommit, "psycopg", place, engine, tmp_path)
            until(lambda: "another session holds a lock" in caplog.text)
            backup.commit()
            until(lambda: operator.execute(f"select pg_terminate_backend(pid) {builder}").fetchall())
            with raises("STORE_UNAVAILABLE"):
                killed.result()
        in_autocommit("psycopg", place, engine, tmp_path)
        assert describe("psycopg", place) == upgraded_by_the_command("psycopg", tmp_path)


@pytest.mark.parametrize("driver", CATALOG)
def test_refuses_a_store_from_before_the_first_release(driver, tmp_path):
    with restored(driver, tmp_path, "too-old/2a7d8e73") as (place, _):
        before = describe(driver, place)
        with connect(driver, place) as db:
            with raises("SCHEMA_VERSION_MISMATCH", "older than release 0.1.0"):
                migrate(db)
            db.commit()
        assert describe(driver, place) == before
