import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from holdfast_client import HoldfastError

DIST = Path(__file__).parents[3] / "dist"
CLI = ["node", DIST / "cli/main.js"]
TOKEN = "a token for the tests"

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
    assert type(caught.value) is not HoldfastError


def until(condition):
    deadline = time.monotonic() + 120
    while not (value := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.01)
    return value


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def serve_thrift(make_server, extended, port=None, **options):
    """Runs one of ThriftPy's own servers until the tests end, and returns its port."""
    port = port or free_port()

    def serve():
        server = make_server(*extended, "127.0.0.1", port, **options)
        server.daemon = True
        server.serve()

    threading.Thread(target=serve, daemon=True).start()
    until(lambda: is_listening(port))
    return port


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
