"""Logs the errors of handlers and drivers without their secrets, like error-text.ts in TypeScript.

The log gets a copy of the error. The copy has the names of the classes, the frames, the causes and the
members of groups, so a tracker such as Sentry can group it. It lacks the values of statements, the secrets in
URLs, headers and the environment, and the variables of the frames, which a tracker would send too.
"""

import logging
import os
import re
from collections.abc import Iterator
from types import FunctionType, TracebackType
from typing import Any

from ._structs import is_declared_exception

_log = logging.getLogger("holdfast")

# Also match an escaped line break, which appears if an error quotes the `repr` of its cause.
_LINE = r"(?:\n|\\n)"
_QUOTED = r'"(?:(?!\n\[SQL: ).)*"'

# The places where libraries and PostgreSQL quote a value, each with its replacement. A message can quote
# long, untrusted input, so each pattern must take linear time.
_SECRETS = [
    (re.compile(pattern, re.DOTALL), kept)
    for pattern, kept in [
        (r"\n\[parameters: .*", ""),  # SQLAlchemy
        # PostgreSQL's DETAIL, CONTEXT and LINE fields, which quote a row, a key or the statement. They are
        # recognized by the two spaces after the colon, or by the caret on the next line.
        (rf"{_LINE}(?:(?:DETAIL|CONTEXT):  |LINE \d+: [^\n]{{0,300}}?{_LINE} *\^).*?(?=\n\[SQL: |\Z)", ""),
        (
            rf"(invalid input (?:syntax|value) for [^\n]{{1,200}}?: |malformed \w+ literal: ){_QUOTED}",
            r'\1"***"',
        ),
        (rf"((?:field value|date|time|timestamp|interval|displacement) out of range: ){_QUOTED}", r'\1"***"'),
        (r'(value )"[^"]*"( is out of range for type)', r'\1"***"\2'),
        (r"(invalid input for query argument \$\d+).*", r"\1"),  # asyncpg
        (
            r"(?i)(\b(?:postgres(?:ql)?|rediss?|amqps?|nats|tls|kafka|etcds?|zookeeper)"
            r":/{1,3}[^\s:/\[]{0,200}):"
            r"(?:\S{0,500}(?=@)|(?!\s|\d{1,5}\b|PORT\b)(?:[^\n]{0,500}(?=@)|\S+))",
            r"\1:***",
        ),
        (r"(?i)(\b[a-z][a-z\d+.-]{0,30}://[^\s:/@]{0,200}):(?!\d{1,5}[/?])\S{0,500}@", r"\1:***@"),
        (
            r"(?i)([?&;#](?:[\w.-]{0,40}(?:password|secret|token|key|signature|credential)|pwd|sig)=)"
            r"""[^\s&;"']+""",
            r"\1***",
        ),
        (
            r"""(?i)((?:password|secret|token|api[-_]?key)\\?["']? ?: ?\\?["'])[^"'\\]{1,500}""",
            r"\1***",
        ),
        (
            r"(?i)(\bauthorization\W{1,4}(?:bearer|basic) |\bbearer (?=[\w.~+/-]{0,500}\d)(?=[\w.~+/-]{16}))"
            r"[\w.~+/-]+=*",
            r"\1***",
        ),
    ]
]
_SECRET_NAME = re.compile(
    r"(?i)(?:PASSWORD|PASSPHRASE|SECRET|TOKEN|KEY|KEY_BASE|CREDENTIALS?|_PASS|_PWD|WEBHOOK(?:_URL)?)$"
)


def log_failure(level: int, error: BaseException, message: str, *args: object) -> None:
    """Logs `message % args`, with a cleaned copy of the error as `exc_info`.

    The message also names each error of a group, because a traceback shows only the first 15.
    """
    copy = _copy_with_causes(error)
    _log.log(level, f"{message}: %s", *args, "; ".join(_headlines(copy)), exc_info=copy)


def _headlines(copy: BaseException) -> Iterator[str]:
    if isinstance(copy, BaseExceptionGroup):
        for member in copy.exceptions:
            yield from _headlines(member)
    else:
        first_line, _, _ = str(copy).partition("\n")
        yield f"{type(copy).__name__}: {first_line}"


def _copy_with_causes(error: BaseException) -> BaseException:
    copies: dict[int, BaseException] = {}
    originals: list[BaseException] = []

    def copy_of(original: Any) -> BaseException:
        if id(original) not in copies:
            kind = _stand_in(type(original))
            copy: BaseException
            if issubclass(kind, BaseExceptionGroup):
                copy = kind(_cleaned(original.message), [copy_of(one) for one in original.exceptions])
            else:
                # The fields of an IDL's exception are data, which no erasure could remove from a log.
                is_data = is_declared_exception(type(original))
                copy = kind("its fields are not logged" if is_data else _cleaned(original))
            if isinstance(notes := getattr(original, "__notes__", None), list):
                copy.__notes__ = [_cleaned(note) for note in notes]
            copies[id(original)] = copy.with_traceback(_without_variables(original.__traceback__))
            originals.append(original)
        return copies[id(original)]

    root = copy_of(error)
    for original in originals:  # `copy_of` appends the causes
        copy = copies[id(original)]
        if original.__cause__ is not None:
            copy.__cause__ = copy_of(original.__cause__)
        elif original.__context__ is not None and not original.__suppress_context__:
            copy.__context__ = copy_of(original.__context__)
    return root


def _stand_in(kind: type) -> type[BaseException]:
    """Creates an exception class with the same name as `kind`."""
    base = BaseExceptionGroup if issubclass(kind, BaseExceptionGroup) else Exception
    return type(kind.__name__, (base,), {"__module__": kind.__module__, "__qualname__": kind.__qualname__})


def _without_variables(trace: TracebackType | None) -> TracebackType | None:
    """Rebuilds a traceback from empty frames with the same module, file, function and line."""
    entries = []
    while trace is not None:
        entries.append((trace.tb_frame, trace.tb_lineno or 0))
        trace = trace.tb_next
    for frame, line in reversed(entries):
        code = _empty.__code__.replace(
            co_filename=frame.f_code.co_filename, co_name=frame.f_code.co_name, co_firstlineno=max(line, 0)
        )
        generator = FunctionType(code, {"__name__": frame.f_globals.get("__name__")})()
        trace = TracebackType(trace, generator.gi_frame, -1, line)
    return trace


def _empty() -> Iterator[None]:
    """Supplies an empty frame: calling a generator function creates a frame without running any code."""
    yield


def _cleaned(message: object) -> str:
    try:
        text = str(message)
    except Exception:
        return "the message cannot be shown"
    for secret in _secrets_of_environment():
        text = text.replace(secret, "***")
    for pattern, kept in _SECRETS:
        text = pattern.sub(kept, text)
    return text


def _secrets_of_environment() -> list[str]:
    """A short value is left out unless it mixes letters and digits, because it would match unrelated text."""
    values = [value.strip() for name, value in os.environ.items() if _SECRET_NAME.search(name)]
    secrets = [
        value
        for value in values
        if len(value) >= 16 or (len(value) >= 8 and re.search(r"\d", value) and re.search("[A-Za-z]", value))
    ]
    return sorted(secrets, key=len, reverse=True)
