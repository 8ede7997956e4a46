import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from holdfast_client import HoldfastError

STACKS = [
    "plain-sqlite3",
    "plain-psycopg",
    "plain-psycopg2",
    "django-sqlite3",
    "django-psycopg",
    "session-sqlite3",
    "session-psycopg",
    "core-sqlite3",
    "core-psycopg2",
]


def on(*words):
    """Runs a test on each combination of data layer and driver whose name contains one of the words."""
    return pytest.mark.parametrize("stack", [s for s in STACKS if any(w in s for w in words)], indirect=True)


@contextmanager
def raises(code, match=None):
    with pytest.raises(HoldfastError, match=match) as caught:
        yield caught
    assert caught.value.code == code


def concurrently(stack, work, count=4):
    """Runs `work(cursor)` in concurrent transactions. Returns the sorted results and error codes."""
    barrier = threading.Barrier(count, timeout=60)

    def run(_):
        try:
            with stack.transaction() as cursor:
                barrier.wait()
                return str(work(cursor))
        except HoldfastError as error:
            return error.code

    with ThreadPoolExecutor(count) as pool:
        return sorted(pool.map(run, range(count)))
