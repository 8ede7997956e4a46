"""Finds the IDL types that the application's functions name in their annotations.

Only annotations with a struct count. Any other value stays plain JSON, and is not validated. An annotation
that has a struct in an unsupported place is an error, because the function would get a dict instead.
"""

import inspect
from annotationlib import Format, ForwardRef
from collections.abc import Awaitable, Coroutine, Mapping, Sequence
from contextlib import suppress
from types import FunctionType, NoneType
from typing import Annotated, Any, Literal, NamedTuple, TypeAliasType, Union, get_args, get_origin

from ._checks import invalid
from ._json import mismatch_error, payload_invalid
from ._structs import LIST, MAP, STRUCT, TEXT_KEY, Mismatch, Spec, check_classes, is_struct, read_value

_HINT_DEPTH_MAX = 8  # a type alias can refer to itself
_SUPPORTED = "use Order, list[Order], dict[str, Order] or Order | None, or a union of your IDL"


class DeclaredType(NamedTuple):
    spec: Spec
    is_optional: bool = False

    def read(self, subject: str, value: object) -> Any:
        """Builds the structs from their JSON form. Raises PAYLOAD_INVALID with the path of a wrong field."""
        try:
            return None if value is None and self.is_optional else read_value(value, self.spec)
        except Mismatch as mismatch:
            raise mismatch_error(subject, mismatch) from None

    def check(self, subject: str, value: object) -> None:
        """Raises PAYLOAD_INVALID if a value that is about to be stored has a struct of another class."""
        try:
            check_classes(value, self.spec)
        except Mismatch as mismatch:
            raise mismatch_error(subject, mismatch) from None


def named_type(subject: str, hint: object) -> DeclaredType:
    """For a type that the application passes as an argument."""
    if (declared := _type_of(hint)) is None:
        raise invalid(subject, "the type must be a struct of an IDL, or a list or a dict of such structs")
    return declared


def parameter_type(work: Any, position: int, *, is_wrapped: bool = False) -> DeclaredType | None:
    """With `is_wrapped`, the type is the argument of the annotation, as in `Event[Order]`."""
    if (signature := _signature_of(work)) is None or position >= len(signature.parameters):
        return None
    hint = _evaluated([*signature.parameters.values()][position].annotation, work)
    if not is_wrapped:
        return _declared_by(hint, work)
    if getattr(get_origin(hint), "__name__", None) == "Event":
        return _declared_by(get_args(hint)[0], work)
    _refuse_struct(hint, work, "a handler receives an event, so use Event[Order]")
    return None


def result_type(work: Any) -> DeclaredType | None:
    signature = _signature_of(work)
    return None if signature is None else _declared_by(signature.return_annotation, work)


def refuse_undeclared_struct(subject: str, result: object, remedy: str) -> None:
    """Whoever reads the stored result later would get a dict, and might be the first to notice."""
    members = [*result.values()] if isinstance(result, dict) else result
    if any(map(is_struct, members if isinstance(members, (list, tuple)) else [result])):
        raise payload_invalid(subject, "$", f"has a struct whose type is not declared; {remedy}")


def _declared_by(hint: Any, work: Any) -> DeclaredType | None:
    if (declared := _type_of(hint, work)) is None:
        _refuse_struct(hint, work, _SUPPORTED)
    return declared


def _refuse_struct(hint: Any, work: Any, remedy: str, depth: int = 0) -> None:
    hint = _evaluated(hint, work)
    if isinstance(hint, type) and hasattr(hint, "thrift_spec"):
        problem = f"cannot convert {hint.__name__} where its annotation has it; {remedy}"
        raise invalid(getattr(work, "__name__", "the function"), problem)
    if depth < _HINT_DEPTH_MAX and get_origin(hint) is not Literal:
        for argument in get_args(hint)[: 1 if get_origin(hint) is Annotated else None]:
            _refuse_struct(argument, work, remedy, depth + 1)


def _signature_of(work: Any) -> inspect.Signature | None:
    try:
        # Building a signature takes as long as a statement, and `once` gets a new function in each call.
        if type(work) is FunctionType and not vars(work) and not _may_name_struct(work):
            return None
        return inspect.signature(work, annotation_format=Format.FORWARDREF)
    except Exception:  # a built-in function has none, and an annotation can run any code
        return None


def _may_name_struct(work: FunctionType) -> bool:
    try:
        hints = work.__annotations__.values()
    except Exception:  # an annotation needs a name that only type checkers import
        return True
    return any(hasattr(h, "thrift_spec") or not (h is None or isinstance(h, type)) for h in hints)


def _evaluated(hint: Any, work: Any) -> Any:
    """Resolves the text of a quoted annotation in the function's module, as `get_type_hints` does."""
    with suppress(Exception):
        if isinstance(hint, str):
            function = inspect.unwrap(getattr(work, "func", work))
            return ForwardRef(hint).evaluate(globals=function.__globals__)
        if isinstance(hint, ForwardRef):
            return _evaluated(hint.__forward_arg__, work)
        if isinstance(hint, TypeAliasType):
            return hint.__value__
    return hint


def _type_of(hint: Any, work: Any = None, depth: int = 0) -> DeclaredType | None:
    hint = _evaluated(hint, work)
    if isinstance(hint, type) and hasattr(hint, "thrift_spec"):
        return DeclaredType((STRUCT, hint))
    origin, arguments = get_origin(hint), [one for one in get_args(hint) if one is not NoneType]
    if not arguments or depth == _HINT_DEPTH_MAX or (origin is Union and len(arguments) > 1):
        return None
    inner = _type_of(arguments[0 if origin is Annotated else -1], work, depth + 1)
    if inner is None or origin in (Annotated, Awaitable, Coroutine):
        return inner
    if origin is Union:
        return DeclaredType(inner.spec, is_optional=True)
    if origin in (list, Sequence):
        return DeclaredType((LIST, inner.spec))
    is_object = origin in (dict, Mapping) and _evaluated(arguments[0], work) in (str, Any)
    return DeclaredType((MAP, (TEXT_KEY, inner.spec))) if is_object else None
