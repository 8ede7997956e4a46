"""Stores and hashes values exactly as TypeScript's codec does."""

import base64
import hashlib
import json
import re
from decimal import Decimal
from typing import Any

from ._json import encode_json
from ._structs import is_struct

_INPUT_LIMIT_BYTES = 268_435_456
_TAG = "$holdfast"
_ABOVE_16_BITS = re.compile("[\U00010000-\U0010ffff]")
_WITH_EXPONENT = re.compile(r"-?[\d.]+e[-+]\d+")
_NEGATIVE_ZERO = re.compile(r"-0\.0(?!\d)")
_EMPTY_FRACTION = re.compile(r"\.0(?!\d)")


def encode(subject: str, value: object, limit_bytes: int, is_canonical: bool = False) -> str:
    """The codec uses the key `$holdfast` as a type tag, so an object with that key is stored as pairs."""

    def escape(members: dict[str, Any]) -> object:
        return {_TAG: "Object", "value": list(members.items())} if _TAG in members else members

    text = encode_json(subject, value, limit_bytes, is_canonical=is_canonical)
    return encode_json(subject, json.loads(text, object_hook=escape), limit_bytes) if _TAG in text else text


def decode(text: str) -> Any:
    if _TAG not in text:
        return json.loads(text)

    def unescape(members: dict[str, Any]) -> object:
        return dict(members["value"]) if members.get(_TAG) == "Object" else members

    return json.loads(text, object_hook=unescape)


def hash_of(input: object) -> str:
    digest = hashlib.sha256(_canonical("input of once", input).encode()).digest()
    return base64.urlsafe_b64encode(digest).decode().rstrip("=")


def _canonical(subject: str, value: object) -> str:
    """Must match `canonicalJson` in TypeScript, which writes the form of RFC 8785."""
    text = encode_json(subject, value, _INPUT_LIMIT_BYTES, is_canonical=True)
    # Python's order of keys differs from that of UTF-16 only for characters above 16 bits.
    if _TAG in text or (not text.isascii() and _ABOVE_16_BITS.search(text)):
        # The pairs of an escaped object keep the order of its keys, unless they come from a struct.
        escaped = encode(subject, value, _INPUT_LIMIT_BYTES, is_canonical=is_struct(value))
        ordered = json.loads(escaped, object_pairs_hook=_in_utf16_order)
        text = json.dumps(ordered, ensure_ascii=False, separators=(",", ":"))
    return _with_javascript_numbers(text)


def _in_utf16_order(members: list[tuple[str, Any]]) -> dict[str, Any]:
    return dict(sorted(members, key=lambda member: member[0].encode("utf-16-be")))


def _with_javascript_numbers(text: str) -> str:
    """Rewrites the floats that JavaScript prints differently, such as `10.0` and `1e-05`."""
    if not (_EMPTY_FRACTION.search(text) or "e-" in text or "e+" in text):
        return text
    # JSON has no raw control characters, so these can stand in for escapes. Each quote then borders a string.
    parts = text.replace("\\\\", "\x01").replace('\\"', "\x02").split('"')
    outside = _EMPTY_FRACTION.sub("", _NEGATIVE_ZERO.sub("0", '"'.join(parts[::2])))
    if "e-" in outside or "e+" in outside:
        outside = _WITH_EXPONENT.sub(_in_javascript_notation, outside)
    parts[::2] = outside.split('"')
    return '"'.join(parts).replace("\x02", '\\"').replace("\x01", "\\\\")


def _in_javascript_notation(number: re.Match[str]) -> str:
    return format(Decimal(number[0]), "f" if 1e-6 <= abs(float(number[0])) < 1e21 else "e")
