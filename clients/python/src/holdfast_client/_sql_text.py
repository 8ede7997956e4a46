"""Tells from its text whether a statement writes, like is-write.ts and may-write.ts in TypeScript."""

import re
from enum import Enum, auto
from functools import lru_cache

_QUOTED = re.compile(r"""'[^']*'|("[^"]*")|--[^\n]*|/\*.*?\*/|(\$\w*\$).*?\2""", re.DOTALL)
_WRITE = re.compile(
    r"\s*(?:(?:insert|update|delete|merge|replace|truncate|call|do)\b|copy\b(?!.*\bto\b)"
    # In WITH, a write opens a subquery or follows one. That excludes FOR UPDATE and the function `replace`.
    r"|with\b.*[()]\s*(?:(?:insert|merge|replace)\s+(?:or|into)\b|delete\s+from\b|update\b[^()]*\bset\b))",
    re.DOTALL,
)
_WITH_BODY = re.compile(r"\s*create\b[^;]*\b(?:trigger|function|procedure)\b")
_RUNS_CODE = re.compile(r"\s*(?:execute|fetch|move|explain\b.*\banalyze)\b", re.DOTALL)
_QUERY = re.compile(r"[\s(]*(?:select|with|values)\b")
_BEFORE_PARENTHESIS = re.compile(r"(?<![\w$.])([\w$.]+)\s*\(")
_CONTROL = re.compile(r"\s*(?:begin|start|commit|end|rollback|abort|savepoint|release)\b")
_CACHED_LENGTH_MAX = 2_000

# Keywords that a parenthesis follows, and common functions that change no rows. The list only saves round
# trips, so it need not be complete.
_HARMLESS = frozenset(
    """all and any array as between by cast distinct else except exists filter from group having in intersect
    is join lateral like limit materialized not offset on or over row select some then union using values when
    where char decimal numeric timestamp varchar abs array_agg array_length avg bool_and bool_or ceil coalesce
    concat count current_setting date_part date_trunc extract floor generate_series greatest json_agg
    json_build_array json_build_object jsonb_agg jsonb_build_array jsonb_build_object least length lower max
    min nextval now nullif rank replace round row_number row_to_json set_config setval string_agg substring
    sum to_char to_json to_jsonb trim unnest upper""".split()
)


class Effect(Enum):
    NONE = auto()
    READS = auto()
    WRITES = auto()
    MAY_WRITE = auto()
    """It calls a function, so only the server can tell."""


def effect_of(text: str) -> Effect:
    return _cached(text) if len(text) <= _CACHED_LENGTH_MAX else _classify(text)


def controls_transaction(text: str) -> bool:
    return any(map(_CONTROL.match, _statements_of(text)))


def _classify(text: str) -> Effect:
    statements = _statements_of(text)
    if any(map(_WRITE.match, statements)):
        return Effect.WRITES
    queries = [*filter(_QUERY.match, statements)]
    names = {name for query in queries for name in _BEFORE_PARENTHESIS.findall(query)} - _HARMLESS
    is_unknown = any(not name.startswith("pg_") for name in names) or any(map(_RUNS_CODE.match, statements))
    return Effect.MAY_WRITE if is_unknown else Effect.READS if queries else Effect.NONE


_cached = lru_cache(1_000)(_classify)


def _statements_of(text: str) -> list[str]:
    """Leaves out strings and comments, and the body of a trigger, whose statements do not run now."""
    bare = _QUOTED.sub(lambda quoted: "quoted" if quoted[1] else " ", text).lower().replace("%(", "%")
    return [] if _WITH_BODY.match(bare) else bare.split(";")
