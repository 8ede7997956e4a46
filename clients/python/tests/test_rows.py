import pytest
from support import concurrently, on, raises

from holdfast_client import lock_rows, read_versioned, update_versioned

KEY = {"id": 1}


def with_version(stack, column_type, value):
    stack.sql("drop table item")
    stack.sql(f"create table item (id integer, n integer, version {column_type})")
    stack.sql(f"insert into item values (1, 0, {value})")


def assert_each_version_works_once(stack):
    with stack.transaction() as cursor:
        seen = [read_versioned(cursor, "item", KEY, kind="timestamp").version]
        for n in range(5):
            seen.append(update_versioned(cursor, "item", KEY, seen[-1], {"n": n}, kind="timestamp"))
            for old in seen[:-1]:
                with raises("VERSION_CONFLICT"):
                    update_versioned(cursor, "item", KEY, old, {"n": -1}, kind="timestamp")
    assert stack.sql("select n from item") == [(4,)]


def assert_refused(stack, code, expected=1, match=None):
    kind = "counter" if isinstance(expected, int) else "timestamp"
    with stack.transaction() as cursor, raises(code, match):
        update_versioned(cursor, "item", KEY, expected, {"n": 9}, kind=kind)
    assert stack.sql("select distinct n from item") == [(0,)]


def test_one_of_several_concurrent_updates_wins(stack):
    with_version(stack, "bigint", 2**60)
    results = concurrently(stack, lambda cursor: update_versioned(cursor, "item", KEY, 2**60, {"n": 1}))
    assert results == [str(2**60 + 1), *["VERSION_CONFLICT"] * 3]


@on("plain-psycopg")
@pytest.mark.parametrize("column_type", ["timestamptz", "timestamptz(0)", "timestamp(1)", "coarse"])
def test_timestamps_grow_in_any_precision_and_zone(stack, column_type, monkeypatch):
    monkeypatch.setenv("PGTZ", "America/New_York")
    stack.sql("set timezone = 'America/New_York'")
    stack.sql("drop domain if exists coarse; create domain coarse as timestamp(0)")
    with_version(stack, column_type, "'2020-01-01'")
    assert_each_version_works_once(stack)
    assert stack.sql("select abs(extract(epoch from version - now())) < 600 from item") == [(True,)]


@on("plain-sqlite3")
@pytest.mark.parametrize("value", ["current_timestamp", "'2999-01-01T00:00:00.999999-05:00'"])
def test_timestamps_grow_on_sqlite(stack, value):
    with_version(stack, "text", value)
    assert_each_version_works_once(stack)


@on("plain")
@pytest.mark.parametrize(
    ("column_type", "value", "expected"),
    [
        ("real", 2**24, 2**24),
        ("date", "'2020-01-01'", "2020-01-01"),
        ("text", "'x'", "x"),
        ("integer", "null", 1),
        ("integer", 5, "5"),
    ],
)
def test_refuses_a_column_that_cannot_store_versions(stack, column_type, value, expected):
    with_version(stack, column_type, value)
    assert_refused(stack, "CONFIG_INVALID", expected, "cannot store versions")


@on("plain")
@pytest.mark.parametrize("other_version", [1, 7])
def test_changes_nothing_if_the_key_matches_several_rows(stack, other_version):
    with_version(stack, "integer", 1)
    stack.sql(f"insert into item values (1, 0, {other_version})")
    assert_refused(stack, "CONFIG_INVALID", match="several rows")


@on("plain")
@pytest.mark.parametrize(
    ("code", "postgres", "sqlite"),
    [
        ("STATEMENT_FAILED", "return null", "before update on item begin select raise(ignore)"),
        (
            "CONFIG_INVALID",
            "new.version = 1; return new",
            "after update on item begin update item set version = 1",
        ),
    ],
)
def test_reports_a_trigger_that_skips_the_update_or_keeps_the_version(stack, code, postgres, sqlite):
    with_version(stack, "integer", 1)
    if stack.driver == "sqlite3":
        stack.sql(f"create trigger t {sqlite}; end")
    else:
        stack.sql(
            f"create or replace function f() returns trigger language plpgsql as 'begin {postgres}; end'"
        )
        stack.sql("create trigger t before update on item for each row execute function f()")
    assert_refused(stack, code, match="trigger")


@on("plain-psycopg")
def test_raises_a_retriable_error_if_a_now_trigger_moves_the_version_backwards(stack):
    with_version(stack, "timestamptz", "now()")
    stack.sql(
        "create or replace function f() returns trigger language plpgsql as"
        " 'begin new.version = now(); return new; end';"
        "create trigger t before update on item for each row execute function f()"
    )

    def update(cursor):
        seen = read_versioned(cursor, "item", KEY, kind="timestamp").version
        update_versioned(cursor, "item", KEY, seen, {"n": 1}, kind="timestamp")

    with stack.transaction() as cursor, raises("SERIALIZATION_FAILURE"):
        cursor.execute("select 1")
        stack.sql("update item set n = 2")
        update(cursor)
    with stack.transaction() as cursor:
        update(cursor)
        with raises("CONFIG_INVALID"):
            update(cursor)


@on("plain-psycopg")
def test_row_security_is_not_a_conflict(stack, monkeypatch):
    with_version(stack, "integer", 1)
    stack.sql("alter table item enable row level security; create policy p on item for select using (true)")
    stack.sql("grant all on item to pg_monitor")
    monkeypatch.setenv("PGOPTIONS", "-c role=pg_monitor")
    assert_refused(stack, "STATEMENT_FAILED", match="row security")


@on("plain-psycopg")
def test_refuses_a_view_whose_trigger_replaces_the_update(stack):
    stack.sql(
        "create view v as select * from item;"
        "create or replace function f() returns trigger language plpgsql as 'begin return new; end';"
        "create trigger t instead of update on v for each row execute function f()"
    )
    with stack.transaction() as cursor, raises("CONFIG_INVALID", "INSTEAD OF"):
        update_versioned(cursor, "v", KEY, 1, {"n": 1})


@on("plain")
def test_quotes_names_and_follows_a_changed_key(stack):
    with_version(stack, "integer", 1)
    stack.sql('''alter table item rename n to "?%s'`"""''')
    name = "?%s'`\""
    with stack.transaction() as cursor:
        assert update_versioned(cursor, "item", {name: 0}, 1, {name: 3}) == 2
        rows = lock_rows(cursor, "item", "id = ? and '?' like '%' -- note", [1], order_by=[name])
        assert rows == [{"id": 1, name: 3, "version": 2}]
        with raises("STATEMENT_FAILED"):
            lock_rows(cursor, "item", {"misspelled": "misspelled"})


def test_nowait_reports_a_locked_row_and_the_transaction_continues(stack):
    stack.sql("insert into item (id) values (1)")
    stack.sql("begin")
    lock_rows(stack.observer, "item", KEY)
    with stack.transaction() as cursor:
        with raises("ROW_LOCKED"):
            lock_rows(cursor, "item", KEY, wait="nowait")
        stack.sql("commit")
        assert lock_rows(cursor, "item", KEY, wait="nowait") == [{"id": 1, "n": 0, "version": 1}]


def test_locks_prevent_a_lost_update(stack):
    def add_one(cursor):
        [row] = lock_rows(cursor, "item", KEY)
        return update_versioned(cursor, "item", KEY, row["version"], {"n": row["n"] + 1})

    stack.sql("insert into item (id) values (1)")
    assert concurrently(stack, add_one) == ["2", "3", "4", "5"]


@on("plain-psycopg")
def test_skips_locked_rows(stack):
    stack.sql("insert into item (id) values (3), (2), (1)")
    with stack.transaction() as first, stack.transaction() as second:
        for cursor, id in ((first, 1), (second, 2)):
            [row] = lock_rows(cursor, "item", {"n": 0}, wait="skip-locked", order_by=["id"], limit=1)
            assert row["id"] == id


@on("plain-sqlite3")
@pytest.mark.parametrize("options", [{"wait": "skip-locked"}, {"strength": "share"}])
def test_sqlite_refuses_options_that_need_row_locks(stack, options):
    with stack.transaction() as cursor, raises("UNSUPPORTED"):
        lock_rows(cursor, "item", KEY, **options)
