"""Converts the structs of an IDL to JSON and back, by the `thrift_spec` that thriftpy2 gives their classes.

| Thrift | JSON |
| --- | --- |
| struct, union, exception | an object with the names of the fields that are set |
| i64 | a number, or a string if JavaScript would round it |
| enum | its number, which a process with an older IDL can still read. Its name is accepted too |
| double | a number, "NaN", "Infinity" or "-Infinity" |
| binary | base64 |
| string | a string, or {"base64": …} if it has a NUL or is not UTF-8 |
| list, set | an array |
| map | an object if its keys are strings, binary or integers, and otherwise an array of pairs |

Reading gives what thriftpy2 reads from a socket: a set is a list, and unknown fields are skipped. Classes are
compared by name, because each load of an IDL creates new ones. This module does not import thriftpy2, which
is optional.
"""

import base64
import json
import math
import re
import sys
from collections.abc import Callable, Collection, Iterable, Mapping, Set
from decimal import Decimal
from functools import cache
from typing import Any, NamedTuple

from ._checks import UNSTORABLE

# The values of thriftpy2's TType.
_BOOL, _DOUBLE, _STRING, STRUCT, MAP, _SET, LIST, _BINARY = 2, 4, 11, 12, 13, 14, 15, 18
_BITS = {3: 8, 6: 16, 8: 32, 10: 64}
TEXT_KEY = _STRING
_NOT_FINITE = ("NaN", "Infinity", "-Infinity")
_DEPTH_MAX = 64  # as in Thrift's protocols

type Spec = int | tuple[int, Any]
"""A type, with its class or the types of its members if it has any."""


class Mismatch(ValueError):
    """A value does not fit its Thrift type. The message never quotes the value."""

    def __init__(self, message: str, *keys: object) -> None:
        super().__init__(message)
        self.keys = list(keys)
        """The path to the value."""


class _Field(NamedTuple):
    name: str
    spec: Spec
    default: object
    is_required: bool


def is_struct(value: object) -> bool:
    return hasattr(type(value), "thrift_spec")


def is_declared_exception(kind: object) -> bool:
    """False for thriftpy2's own exceptions, such as those of a transport, which no IDL file declares."""
    return isinstance(kind, type) and issubclass(kind, Exception) and hasattr(kind, "__thrift_file__")


def is_instance_of(value: object, kind: type) -> bool:
    return any(base.__name__ == kind.__name__ for base in type(value).__mro__)


def shape_of(spec: Spec) -> object:
    """Returns equal values for the same type from two loads of an IDL."""
    kind, inner = _split(spec)
    return inner.__name__ if kind == STRUCT else (kind, shape_of(inner[1] if kind == MAP else inner))


def check_classes(value: Any, spec: Spec) -> None:
    """JSON does not name a struct's class, so only the sender can notice a wrong one."""
    kind, inner = _split(spec)
    members: Iterable[tuple[object, object, Spec]] = ()
    if kind == STRUCT and is_struct(value):
        _expect(is_instance_of(value, inner), inner.__name__, value)
    elif kind == STRUCT and isinstance(value, dict):
        members = ((field.name, value.get(field.name), field.spec) for field in _fields_of(inner))
    elif kind == MAP and isinstance(value, dict):
        members = ((n, one, inner[1]) for n, one in enumerate(value.values()))
    elif kind in (LIST, _SET) and isinstance(value, (list, tuple)):
        members = ((n, one, inner) for n, one in enumerate(value))
    for key, member, of_member in members:
        _at(key, check_classes, member, of_member)


def write_struct(struct: object, is_canonical: bool = False) -> dict[str, Any]:
    """The canonical form is for hashes. It ignores the order of sets and maps, and new fields' defaults."""
    members: dict[str, Any] = _write(struct, STRUCT, is_canonical, 0)
    return members


def _write(value: Any, spec: Spec, is_canonical: bool, depth: int) -> Any:
    kind, inner = _split(spec)
    if kind not in (STRUCT, LIST, _SET, MAP):
        return _write_scalar(value, kind)
    if depth >= _DEPTH_MAX:
        raise Mismatch(f"the value contains itself, or is nested more than {_DEPTH_MAX} levels deep")

    def member(key: object, value: object, spec: Spec) -> Any:
        return _at(key, _write, value, spec, is_canonical, depth + 1)

    if kind == STRUCT:
        _expect(is_struct(value), "a struct", value)
        if inner is not None:
            check_classes(value, spec)
        _check_union(value)
        return {
            name: None if field is None else member(name, field, spec)
            for name, spec, default, _ in _fields_of(value.__class__)
            if (field := getattr(value, name, None)) is not None or default is not None
            if not (is_canonical and field == default)
        }
    if kind == MAP:
        _expect(isinstance(value, Mapping), "a map", value)
        pairs = [
            [member(n, key, inner[0]), member(n, one, inner[1])] for n, (key, one) in enumerate(value.items())
        ]
        if _split(inner[0])[0] in (_STRING, _BINARY, *_BITS) and not any(type(k) is dict for k, _ in pairs):
            return {str(key): one for key, one in pairs}
        return sorted(pairs, key=json.dumps) if is_canonical else pairs
    _expect(isinstance(value, Collection) and not isinstance(value, (str, bytes, Mapping)), "a list", value)
    items = [member(n, item, inner) for n, item in enumerate(value)]
    # The order of a Python set differs between processes, but a repeated `submit` must send the same text.
    is_unordered = isinstance(value, Set) or (is_canonical and kind == _SET)
    return sorted(items, key=json.dumps) if is_unordered else items


def _write_scalar(value: Any, kind: int) -> Any:
    if kind == _BOOL:
        _expect(isinstance(value, int), "a bool", value)
        return bool(value)
    if kind in _BITS:
        is_whole = isinstance(value, Decimal) and value.is_finite() and value == value.to_integral_value()
        _expect(isinstance(value, int) or is_whole, "an integer", value)
        number = _in_range(int(value), kind)
        return number if abs(number) < 2**53 else str(number)
    if kind == _DOUBLE:
        _expect(isinstance(value, (int, float, Decimal)), "a number", value)
        return float(value) if math.isfinite(value) else json.dumps(float(value))
    _expect(isinstance(value, (str, bytes, bytearray, memoryview)), "a string or bytes", value)
    if kind == _STRING and isinstance(value, str) and not UNSTORABLE.search(value):
        return str.__str__(value)
    try:
        data = value.encode() if isinstance(value, str) else bytes(value)
    except UnicodeError:
        raise Mismatch("text contains a surrogate") from None
    if kind == _BINARY:
        return base64.b64encode(data).decode()
    text = _text_or_bytes(data)
    return text if isinstance(text, str) and "\0" not in text else {"base64": base64.b64encode(data).decode()}


def read_value(value: Any, spec: Spec, depth: int = 0, is_field: bool = False) -> Any:
    """Builds a new value of the type from its JSON form.

    A struct with only unknown fields is probably another one, unless it is in a field, whose class the sender
    has checked. There it is usually a union with a new member.
    """
    kind, inner = _split(spec)
    if kind not in (STRUCT, LIST, _SET, MAP):
        return _read_scalar(value, kind, inner)
    if depth >= _DEPTH_MAX:
        raise Mismatch(f"the value is nested more than {_DEPTH_MAX} levels deep")

    def member(key: object, value: object, spec: Spec) -> Any:
        return _at(key, read_value, value, spec, depth + 1, is_field or kind == STRUCT)

    if kind == STRUCT:
        members = _write(value, spec, False, depth) if is_struct(value) else value  # a test can pass one
        _expect(isinstance(members, dict), f"an object with the fields of {inner.__name__}", value)
        struct, fields = inner(), _fields_of(inner)
        if members and fields and not is_field and not any(field.name in members for field in fields):
            raise Mismatch(f"has none of the fields of {inner.__name__}")
        for name, spec, _, is_required in fields:
            if name in members:
                setattr(struct, name, None if members[name] is None else member(name, members[name], spec))
            if is_required and getattr(struct, name) is None:
                raise Mismatch("is required", name)
        _check_union(struct)
        return struct
    if kind == MAP:
        pairs = list(value.items()) if isinstance(value, dict) else value
        is_map = isinstance(pairs, list) and all(isinstance(p, (list, tuple)) and len(p) == 2 for p in pairs)
        _expect(is_map, "an object or an array of pairs", value)
        entries = {
            _hashable(member(n, key, inner[0])): member(n, one, inner[1])
            for n, (key, one) in enumerate(pairs)
        }
        if len(entries) < len(pairs):
            raise Mismatch("has keys that this version of the IDL cannot tell apart")
        return entries
    _expect(isinstance(value, (list, tuple)), "an array", value)
    return [member(n, item, inner) for n, item in enumerate(value)]


def _read_scalar(value: Any, kind: int, enum: Any) -> Any:
    if kind == _BOOL:
        _expect(isinstance(value, bool), "a bool", value)
        return value
    if kind in _BITS:
        if isinstance(value, str):
            digits = re.fullmatch(r"-?[0-9]{1,19}", value)
            value = int(value) if digits else getattr(enum, "_NAMES_TO_VALUES", {}).get(value, value)
        _expect(type(value) is int, "an integer" if enum is None else f"a member of {enum.__name__}", value)
        return _in_range(value, kind)
    if kind == _DOUBLE:
        is_number = isinstance(value, float) or (type(value) is int and abs(value) < 1e308)
        _expect(is_number or value in _NOT_FINITE, "a number", value)
        return float(value)
    if kind == _STRING and isinstance(value, dict) and value.keys() == {"base64"}:
        return _text_or_bytes(_read_scalar(value["base64"], _BINARY, None))
    _expect(isinstance(value, str), "a string", value)
    try:
        return value if kind == _STRING else base64.b64decode(value, validate=True)
    except ValueError:
        raise Mismatch("must be base64") from None


@cache
def _fields_of(kind: Any) -> list[_Field]:
    defaults = dict(getattr(kind, "default_spec", ()))
    return [
        _Field(name, (ttype, rest[0]) if len(rest) == 2 else ttype, defaults.get(name), rest[-1])
        for ttype, name, *rest in kind.thrift_spec.values()
    ]


def _check_union(struct: Any) -> None:
    if _is_union(kind := struct.__class__):
        chosen = [f for f in _fields_of(kind) if getattr(struct, f.name, None) not in (None, f.default)]
        if len(chosen) > 1:
            raise Mismatch(f"is a union, but has both {chosen[0].name} and {chosen[1].name}")


@cache
def _is_union(kind: Any) -> bool:
    """Only the module of the IDL knows, and thriftpy2 registers that only if it was given a name."""
    meta = getattr(sys.modules.get(kind.__module__), "__thrift_meta__", {})
    return any(union.__name__ == kind.__name__ for union in meta.get("unions", ()))


def _at(key: object, convert: Callable[..., Any], *args: object) -> Any:
    try:
        return convert(*args)
    except Mismatch as mismatch:
        mismatch.keys.insert(0, key)
        raise


def _expect(holds: bool, expected: str, value: object) -> None:
    if not holds:
        raise Mismatch(f"must be {expected}, not {'None' if value is None else type(value).__name__}")


def _in_range(number: int, kind: int) -> int:
    if not -(2 ** (_BITS[kind] - 1)) <= number < 2 ** (_BITS[kind] - 1):
        raise Mismatch(f"does not fit an i{_BITS[kind]}")
    return number


def _split(spec: Spec) -> tuple[int, Any]:
    return spec if isinstance(spec, tuple) else (spec, None)


def _text_or_bytes(data: bytes) -> str | bytes:
    """thriftpy2 leaves a string as bytes if it is not UTF-8."""
    try:
        return data.decode()
    except UnicodeError:
        return data


def _hashable(key: Any) -> Any:
    if isinstance(key, dict):
        raise Mismatch("a map cannot be the key of a map in Python")
    return tuple(map(_hashable, key)) if isinstance(key, list) else key
