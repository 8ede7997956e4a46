"""Argument validation. Each `is_` function returns True or a description of the problem."""

import math
import re
from collections.abc import Collection
from datetime import UTC, datetime
from uuid import UUID

from .errors import InvalidArgumentError

INT64_MAX = 2**63 - 1
TEN_YEARS_MS = 315_576_000_000
UNSTORABLE = re.compile(r"[\x00\ud800-\udfff]")


def check(subject: str, *results: bool | str) -> None:
    """Raises one CONFIG_INVALID error that lists all failed checks, if there are any."""
    if results.count(True) < len(results) and (problems := [one for one in results if isinstance(one, str)]):
        raise invalid(subject, *problems)


def invalid(subject: str, *problems: str) -> InvalidArgumentError:
    details = {"subject": subject, "problems": list(problems)}
    return InvalidArgumentError(f"{subject}: {'; '.join(problems)}", details=details)


def is_name(name: str, value: object, length_max: int = 200) -> bool | str:
    """Validates a name.

    The length is counted in UTF-16 code units, so that Python and TypeScript accept the same names.
    """
    if not isinstance(value, str) or not value:
        return f"{name} must be a non-empty string"
    if value.isascii() and len(value) <= length_max and "\0" not in value:
        return True
    if UNSTORABLE.search(value):
        return f"{name} must not contain a NUL character or a surrogate"
    length = len(value.encode("utf-16-le")) // 2
    return length <= length_max or f"{name} must have at most {length_max} characters, got {length}"


def is_schema(name: str, value: object) -> bool | str:
    """PostgreSQL cuts a longer name off, so two long names could mean the same schema."""
    if (problem := is_name(name, value, 63)) is not True:
        return problem
    return len(str(value).encode()) <= 63 or f"{name} must have at most 63 bytes in UTF-8"


def is_word(name: str, value: object, length_max: int) -> bool | str:
    is_valid = (
        isinstance(value, str) and re.fullmatch(rf"[\w-]{{1,{length_max}}}", value, re.ASCII) is not None
    )
    return is_valid or f'{name} must have 1 to {length_max} letters, digits, "_" or "-"'


def is_token(value: object, length_min: int) -> bool | str:
    """Accepts only printable ASCII, so that the token fits an HTTP header. The message never quotes it."""
    is_valid = isinstance(value, str) and re.fullmatch(rf"(?! )[ -~]{{{length_min},1000}}(?<! )", value)
    return bool(is_valid) or (
        f"token must have {length_min} to 1000 characters of printable ASCII,"
        " without a line break or a space at an end"
    )


def is_count(name: str, value: object, low: int = 0, high: int = INT64_MAX) -> bool | str:
    return (type(value) is int and low <= value <= high) or f"{name} must be an int from {low} to {high}"


def is_delay(name: str, value: object) -> bool | str:
    """Accepts milliseconds or a datetime, up to ten years ahead. A time in the past means no delay."""
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            return f"{name} must be a datetime with a time zone"
        value = epoch_ms(value) - epoch_ms(datetime.now(UTC))
    is_valid = type(value) is int and value <= TEN_YEARS_MS
    return is_valid or f"{name} must be an int or a datetime, at most {TEN_YEARS_MS} ms from now"


def epoch_ms(instant: datetime) -> int:
    return math.ceil(instant.timestamp() * 1000)


def is_one_of(name: str, value: object, words: Collection[str]) -> bool | str:
    return (isinstance(value, str) and value in words) or f"{name} must be one of {', '.join(words)}"


def plain(text: str) -> str:
    """Converts a member of a `str` enum to its plain string value.

    String formatting and some drivers would otherwise use the member's name.
    """
    return str.__str__(text)


def as_text(name: str | UUID) -> str:
    """Converts a UUID to a string. Other values are returned unchanged, for `is_name` to validate."""
    return name if type(name) is str or not isinstance(name, UUID) else str(name)
