"""The only way in which the error of a handler or a driver reaches the log. TypeScript has error-text.ts."""

from __future__ import annotations

import re
import traceback

# The places where libraries and PostgreSQL quote a value, each with the part that remains.
_SECRETS = [
    (re.compile(r"\n\[parameters: .*", re.DOTALL), ""),  # SQLAlchemy
    (re.compile(r"\n(?:DETAIL|CONTEXT|LINE \d+): .*?(?=\n\[SQL: |\Z)", re.DOTALL), ""),  # the row, or its key
    (
        re.compile(
            r'(invalid input (?:syntax|value) for .{1,200}?: |out of range: |malformed \w+ literal: )".*"'
        ),
        r'\1"***"',
    ),
    (re.compile(r'(value )"[^"]*"( is out of range for type)'), r'\1"***"\2'),
    (re.compile(r"(invalid input for query argument \$\d+).*", re.DOTALL), r"\1"),  # asyncpg
    (
        re.compile(r"(\b[a-z][a-z\d+.-]{0,30}://[^\s:/@]{0,200}):(?!\d{1,5}[/?]\S*@)\S{0,500}@", re.I),
        r"\1:***@",
    ),
    (
        re.compile(
            r"""([?&;](?:\w{0,20}(?:password|secret|token)|api_?key|pwd|sig(?:nature)?)=)[^\s&;"']+""", re.I
        ),
        r"\1***",
    ),
]


def error_text(error: BaseException) -> str:
    """Returns the traceback and its causes, without the values of statements and the secrets of URLs."""
    chain: list[BaseException] = []
    cause: BaseException | None = error
    while cause is not None and all(cause is not other for other in chain):
        chain.append(cause)
        cause = cause.__cause__ or (None if cause.__suppress_context__ else cause.__context__)
    return "\n\nIt caused:\n".join(_describe(one) for one in reversed(chain))


def _describe(error: BaseException) -> str:
    message = "".join(traceback.format_exception_only(error)).rstrip()
    for pattern, kept in _SECRETS:
        message = pattern.sub(kept, message)
    return f"Traceback (most recent call last):\n{''.join(traceback.format_tb(error.__traceback__))}{message}"
