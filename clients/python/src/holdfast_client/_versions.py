import time


def next_version(current: int | None = None) -> int:
    """Returns the next value of a `bigint` version column.

    A new row starts at the current time in microseconds. If it started at 1, a client's old version would
    also match a row that was deleted and created again under the same key. Use this function as the `default`
    of a Django field, or as SQLAlchemy's `version_id_generator`.
    """
    return time.time_ns() // 1_000 if current is None else current + 1
