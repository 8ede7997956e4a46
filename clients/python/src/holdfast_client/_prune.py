"""Deletes old idempotency records."""

from __future__ import annotations

from ._checks import TEN_YEARS_MS, check, is_count
from ._layers import layer_of
from .tables import Tables


def prune_idempotency_records(cursor: object, tables: Tables, scope: str, window_ms: int, limit: int) -> int:
    check("prune", is_count("window_ms", window_ms, 1_000, TEN_YEARS_MS), is_count("limit", limit, 1, 10_000))
    db = layer_of(cursor, tables).driver()
    table = db.table("idempotency_record")
    old = f"scope = ? and recorded_at_ms < (select {db.now_ms} - {window_ms})"
    # The outer condition skips a row whose timestamp a concurrent call has just refreshed.
    return db.run(
        f"delete from {table} where {old} and id in (select id from {table} where {old} limit {limit})",
        scope,
        scope,
    ).changed
