"""The state that the files of the adapter share, and its channel to the `holdfast` process."""

import contextvars
import json
import os
import socket
import threading
import weakref

SETTINGS = json.loads(os.environ.get("HOLDFAST_HUNT", "null"))

is_inside = contextvars.ContextVar("is_inside", default=False)  # True within a request or a job of a test
psycopg_connections = weakref.WeakSet()
sqlalchemy_drivers = set()  # the drivers through which SQLAlchemy has sent a statement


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
