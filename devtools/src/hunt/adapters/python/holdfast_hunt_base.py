"""The shared state of the adapter, and its channel to the `holdfast` process.

The adapter is the code that `holdfast hunt` loads into each Python process of the application.
"""

import contextlib
import contextvars
import json
import os
import socket
import sys
import sysconfig
import threading
import weakref

SETTINGS = json.loads(os.environ.get("HOLDFAST_HUNT", "null"))
NOT_OWN = (sysconfig.get_path("stdlib"), os.path.dirname(__file__) + os.sep, "<")

# True while a test's request or job is running.
is_inside = contextvars.ContextVar("is_inside", default=False)
psycopg_connections = weakref.WeakSet()
# The names of the drivers through which SQLAlchemy has sent a statement.
sqlalchemy_drivers = set()


class Channel:
    """Calls the `holdfast` process. A forked worker opens its own channel."""

    def __init__(self):
        self.pid, self.lock, self.ports = os.getpid(), threading.RLock(), {}
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.connect(SETTINGS["socket"])
        self.lines = self.socket.makefile("rb")
        self.call("hello", {"pid": self.pid, "isNode": False})

    def call(self, method, value):
        with self.lock:
            self.socket.sendall(json.dumps({"id": 1, "method": method, "value": value}).encode() + b"\n")
            reply = json.loads(self.lines.readline())
        if "error" in reply:
            raise RuntimeError(f"holdfast hunt: {reply['error']}")
        return reply.get("value")


def channel(opened=[]):
    if not opened or opened[-1].pid != os.getpid():
        opened.append(Channel())
    return opened[-1]


def wrap(holder, name, around):
    original = getattr(holder, name)
    setattr(holder, name, lambda *args, **kwargs: around(original, *args, **kwargs))


def is_dependency(file):
    return "-packages" + os.sep in file


def is_own(file):
    """True for a file of the application or its tests. False for libraries, Python itself and this adapter.
    """
    return not is_dependency(file) and not file.startswith(NOT_OWN)


@contextlib.contextmanager
def adapting(module, consequence, report):
    """Surrounds code that relies on the internals of a library, which any release may change.

    If that code raises an error, `report` gets a sentence with the library, its version, the error and
    `consequence`. The error is not raised again, so `report` must end the process if going on would be
    unsafe.
    """
    try:
        yield
    except Exception as error:
        report(f"cannot adapt to {release_of(module)} ({type(error).__name__}: {error}), so {consequence}")


def release_of(module):
    """Returns a text like "sqlalchemy 2.0.36" for the module "sqlalchemy.orm".

    For the standard library, returns a text like "Python 3.12.1".
    """
    name = module.partition(".")[0]
    # Read `__dict__`, because `getattr` would make some libraries warn that `__version__` is deprecated.
    attributes = getattr(sys.modules.get(name), "__dict__", {})
    file = attributes.get("__file__") or "<built-in>"
    if not is_dependency(file) and not is_own(file):
        return f"Python {sys.version.split()[0]}"
    with contextlib.suppress(Exception):
        return f"{name} {attributes.get('__version__') or __import__('importlib.metadata').metadata.version(name)}"
    return f"{name} of an unknown version"
