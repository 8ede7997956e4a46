"""The adapter of `holdfast hunt` for Python. PYTHONPATH loads it into each process of the user's command.

It redirects connections to PostgreSQL, reports requests and jobs, names the lines that send SQL, and blocks
calls to other services. It imports a library only after the application has imported it.

A search repeats a test's request or job in a *fork* of that test. `SETTINGS` has the key "run" only in such a
fork. For the values of `SETTINGS["role"]`, see `AdapterSettings` in model.ts.
"""

import base64
import contextlib
import functools
import importlib.machinery
import importlib.util
import json
import os
import socket
import sys

from holdfast_hunt_base import (
    SETTINGS,
    adapting,
    channel,
    is_dependency,
    is_inside,
    is_own,
    psycopg_connections,
    sqlalchemy_drivers,
    wrap,
)

PLUMBING = {"django", "sqlalchemy", "sqlmodel", "psycopg", "asyncpg", "asgiref", "peewee", "sitecustomize", "holdfast_hunt_base"}
MAX_FRAMES = 12


# Connections


def proxied(given):
    """Returns the connection parameters that lead to the same server through the proxy."""
    host, port, sslmode = (
        str(given.get(name) or os.environ.get(f"PG{name.upper()}", "")).split(",")[0]
        for name in ("host", "port", "sslmode")
    )
    ports, key = channel().ports, (given.get("hostaddr") or host, int(port or 5432), sslmode)
    # A fork uses the proxy port that the search has chosen for this run.
    if "run" in SETTINGS:
        ports[key] = SETTINGS["run"]["port"]
    elif key not in ports:
        ports[key] = channel().call("route", dict(zip(("host", "port", "sslmode"), key)))
    return {"host": "127.0.0.1", "hostaddr": "127.0.0.1", "port": ports[key], "sslmode": "disable"}


def patch_psycopg(psycopg):
    def redirected(connect):
        def redirect(cls, conninfo="", **kwargs):
            given = {**psycopg.conninfo.conninfo_to_dict(conninfo), **kwargs}
            return connect(cls, conninfo, **{**kwargs, **proxied(given)})

        return classmethod(redirect)

    for connection in (psycopg.Connection, psycopg.AsyncConnection):
        connection.connect = redirected(connection.connect.__func__)
        wrap(
            connection,
            "__init__",
            lambda init, self, *args, **kwargs: (
                init(self, *args, **kwargs),
                psycopg_connections.add(self),
            )[0],
        )
    psycopg.connect = psycopg.Connection.connect
    # This patch only finds the source lines that send SQL, so the hunt can continue if it fails.
    with optional("psycopg"):
        for cursor in (psycopg.Cursor, psycopg.AsyncCursor):
            wrap(cursor, "execute", lambda run, self, query, *args, **kwargs: run(self, located(query), *args, **kwargs))


def patch_psycopg2(psycopg2):
    class Cursor(psycopg2.extensions.cursor):
        def execute(self, query, vars=None):
            return super().execute(located(query), vars)

    def connect(original, dsn, *args, **kwargs):
        tools = psycopg2.extensions
        connection = original(tools.make_dsn(dsn, **proxied(tools.parse_dsn(dsn))), *args, **kwargs)
        if type(connection) is tools.connection:
            connection.cursor_factory = Cursor
        psycopg_connections.add(connection)
        return connection

    wrap(psycopg2, "_connect", connect)


def patch_asyncpg(utils):
    def parse(original, **kwargs):
        (first, *_), parameters = original(**kwargs)
        host, port = first.rsplit("/.s.PGSQL.", 1) if isinstance(first, str) else first
        sslmode = getattr(parameters.sslmode, "name", "").replace("_", "-")
        port = proxied({"host": host, "port": port, "sslmode": sslmode})["port"]
        return [("127.0.0.1", port)], parameters._replace(ssl=None, sslmode=utils.SSLMode.disable)

    wrap(utils, "_parse_connect_dsn_and_args", parse)


def patch_asyncpg_connection(module):
    for name in ("execute", "_execute", "_executemany"):
        wrap(module.Connection, name, lambda run, self, query, *args, **kwargs: run(self, located(query), *args, **kwargs))


# Source lines


def callers():
    frame = sys._getframe()
    # The asynchronous API of SQLAlchemy runs in a greenlet, whose parent has the application's frames.
    outer = sys.modules["greenlet"].getcurrent().parent if "greenlet" in sys.modules else None
    # Stop at the event loop, or at the adapter's wrapper around a request. The frames beyond belong to the
    # test, and not to the request.
    while frame is not None and frame.f_globals.get("__name__") not in ("asyncio.events", "holdfast_hunt_calls"):
        yield frame
        frame = frame.f_back
        if frame is None and outer is not None:
            frame, outer = outer.gr_frame, outer.parent


def is_other_task():
    """True in an asyncio task that belongs to no request or job, such as a background poller."""
    has_loop = "asyncio" in sys.modules and sys.modules["asyncio"]._get_running_loop() is not None
    return has_loop and not is_inside.get()


def qualified_name(frame):
    """Returns a name like "Class.method". Before Python 3.11, code objects have no `co_qualname`."""
    name = frame.f_code.co_name
    owners = [one.__qualname__ for one in type(frame.f_locals.get("self")).__mro__ if name in vars(one)]
    return ".".join([*owners[:1], name])


def located(sql):
    """Tells the hunt from which lines a statement comes, and returns the SQL to send.

    During a search, the call stack is appended as an SQL comment. During a recording, only background work
    gets that comment, by which the recorder recognizes it.
    """
    if not isinstance(sql, str) or not sql or "/*holdfast=" in sql:
        return sql
    role = SETTINGS["role"]
    if is_other_task() if role == "tests" else role == "copy" or "run" in SETTINGS:
        return f"{sql}\n/*holdfast={base64.b64encode(json.dumps(stack()).encode()).decode()}*/"
    # For a recorded request, send the stack separately and leave the SQL unchanged. A test may inspect it.
    if role == "server" or (role == "tests" and is_inside.get()):
        channel().call("frames", stack())
    return sql


def stack():
    frames = []
    for frame in callers():
        file = frame.f_code.co_filename
        is_plumbing = frame.f_globals.get("__name__", "").partition(".")[0] in PLUMBING
        if not is_plumbing and (is_dependency(file) or is_own(file)):
            name = getattr(frame.f_code, "co_qualname", None) or qualified_name(frame)
            # `f_lineno` is None for some instructions.
            frames.append(
                {
                    "file": os.path.abspath(file),
                    "line": frame.f_lineno or 0,
                    "column": 1,
                    "isOwn": is_own(file),
                    "name": name,
                }
            )
        # A view may inherit the method that sends the statement from a library. The stack then has no line of
        # the application, so add the line that defines the view's class.
        if is_dependency(file) and frame.f_code.co_varnames[:1] == ("self",) and not any(one["isOwn"] for one in frames):
            kind = type(frame.f_locals.get("self"))
            if hasattr(kind, "as_view"):
                frames.extend(frames_of_class(kind))
    # Limit only the frames of libraries. The report needs all of the application's own frames, however deep
    # the library's calls are.
    return [frame for at, frame in enumerate(frames) if at < MAX_FRAMES or frame["isOwn"]]


@functools.lru_cache(maxsize=None)
def frames_of_class(view):
    """Returns one frame that points to the definition of the class, or none if a library defines the class.
    """
    file = getattr(sys.modules.get(view.__module__), "__file__", None)
    if file is None or not is_own(file):
        return []
    line = 0
    with contextlib.suppress(Exception):  # A class that a function has generated has no source.
        lines, first = importlib.import_module("inspect").getsourcelines(view)
        line = first + next(at for at, text in enumerate(lines) if text.lstrip().startswith("class "))
    return [{"file": os.path.abspath(file), "line": line, "column": 1, "isOwn": True, "name": view.__name__, "isClass": True}]


def patch_django_cursor(utils):
    wrap(utils.CursorWrapper, "_execute", lambda run, self, sql, *args: run(self, located(sql), *args))


def patch_sqlalchemy(default):
    def execute(run, self, cursor, sql, *args, **kwargs):
        sqlalchemy_drivers.add(self.driver)
        return run(self, cursor, located(sql), *args, **kwargs)

    for name in ("do_execute", "do_executemany", "do_execute_no_params"):
        wrap(default.DefaultDialect, name, execute)


# Caches


def watch_cache(class_name, *methods):
    """Returns a patch that reports the atomic operations of an in-memory cache.

    Tests use such a cache in place of a shared one. If the application uses these operations as a lock, that
    lock does not work between the two processes of a search, so a race found there is doubtful.
    """

    def claim(original, self, key, *args, **kwargs):
        # Django's `get_or_set(key, value)` may be taking a lock, so report it, but not the `add` that it
        # calls internally. `get_or_set(key, function)` only fills the cache, so ignore it.
        is_nested = sys._getframe(2).f_code.co_name == "get_or_set"
        fills = any(callable(one) for one in (*args, *kwargs.values()))
        if not is_nested and not fills and ("run" in SETTINGS or SETTINGS["role"] == "copy"):
            channel().call("claim", {"port": SETTINGS.get("run", {}).get("port"), "key": str(key), "cache": class_name})
        return original(self, key, *args, **kwargs)

    def patch(module):
        for name in methods:
            wrap(getattr(module, class_name), name, claim)

    return patch


# Outside services


def watch_outside():
    """Asks the `holdfast` process for permission before the application sends data or starts a program.

    That process also decides which ports `--allow localhost` covers. Calls from C libraries are not
    intercepted.
    """
    allowed = {target.replace("localhost:", "127.0.0.1:") for target in SETTINGS["allow"]}
    hosts, targets = {}, {}

    def check(target):
        if target.replace("localhost:", "127.0.0.1:") not in allowed and channel().call("outside", target):
            raise ConnectionRefusedError(f"holdfast hunt does not repeat calls to {target}")

    def audit(event, args):
        if event == "socket.getaddrinfo":
            hosts[args[1]] = args[0]
        elif event == "socket.connect" and args[1] != SETTINGS["socket"]:
            key = args[1][1] if isinstance(args[1], tuple) else args[1]
            if key not in (*channel().ports.values(), SETTINGS.get("run", {}).get("port")):
                targets[key] = f"{hosts.pop(key, args[1][0])}:{key}" if isinstance(key, int) else str(key)
                check(targets[key])
        elif event in ("subprocess.Popen", "os.system"):
            check(
                "the program "
                f"{os.path.basename(os.fsdecode(args[0][0] if isinstance(args[0], (list, tuple)) else args[0]).split(' ')[0])}"
            )

    def send(original, self, *args, **kwargs):
        peer = None
        with contextlib.suppress(OSError):
            peer = self.getpeername()
        target = targets.get(peer[1] if isinstance(peer, tuple) else peer)
        if target is not None:
            check(target)
        return original(self, *args, **kwargs)

    def audited(event, start=0):
        return lambda run, *args, **kwargs: (audit(event, args[start:]), run(*args, **kwargs))[1]

    if hasattr(sys, "addaudithook"):
        sys.addaudithook(audit)
    else:  # before Python 3.8
        wrap(socket, "getaddrinfo", audited("socket.getaddrinfo"))
        wrap(socket.socket, "connect", audited("socket.connect"))
        PATCHES["subprocess"] = lambda module: wrap(module.Popen, "__init__", audited("subprocess.Popen", 1))
    for name in ("send", "sendall"):
        wrap(socket.socket, name, send)
    PATCHES["ssl"] = lambda ssl: wrap(ssl.SSLSocket, "send", send)


# Start


PATCHES = {
    "psycopg": patch_psycopg,
    "psycopg2": patch_psycopg2,
    "asyncpg.connect_utils": patch_asyncpg,
    "asyncpg.connection": patch_asyncpg_connection,
    "django.db.backends.utils": patch_django_cursor,
    "sqlalchemy.engine.default": patch_sqlalchemy,
    "django.core.cache.backends.locmem": watch_cache("LocMemCache", "add", "incr", "get_or_set"),
    "django.core.cache.backends.dummy": watch_cache("DummyCache", "add", "incr", "get_or_set"),
    "cachelib.simple": watch_cache("SimpleCache", "add", "inc", "dec"),
    "flask_caching.backends.nullcache": watch_cache("NullCache", "add"),
}


# The hunt must stop if the patch of a module in `PROTECTING` fails. Without that patch, a search would write
# to the application's real database, or call its services hundreds of times.
UNPROTECTED = "hunt stops, because it could not keep the search away from your database and services"
PROTECTING = {"psycopg", "psycopg2", "asyncpg.connect_utils", "ssl", "subprocess"}


def required(module):
    def stop(problem):
        try:
            channel().call("stop", problem)
        # Exit instead of raising, because the application could catch an exception and go on.
        finally:
            os._exit(1)

    return adapting(module, UNPROTECTED, stop)


def optional(module):
    consequence = f"hunt goes on without its support for {module}, and may miss requests, lines or locks there"
    return adapting(module, consequence, lambda problem: channel().call("warn", problem))


def execute_and_patch(name, execute, module):
    execute(module)
    with (required if name in PROTECTING else optional)(name):
        PATCHES[name](module)


class PatchAfterImport:
    def find_spec(self, name, path, target=None):
        spec = importlib.machinery.PathFinder.find_spec(name, path) if name in PATCHES else None
        if spec is not None:
            wrap(spec.loader, "exec_module", functools.partial(execute_and_patch, name))
        return spec


def run_hidden_sitecustomize():
    """Runs the sitecustomize module of the system or the project, which this file would otherwise hide."""
    others = [folder for folder in sys.path if folder != os.path.dirname(__file__)]
    spec = importlib.machinery.PathFinder.find_spec("sitecustomize", others)
    if spec is not None:
        spec.loader.exec_module(importlib.util.module_from_spec(spec))


run_hidden_sitecustomize()
if SETTINGS is not None:
    if SETTINGS["role"] in ("tests", "forked"):
        PATCHES.update(importlib.import_module("holdfast_hunt_calls").PATCHES)
    if SETTINGS["role"] == "forked":
        with optional("hashlib"):
            importlib.import_module("holdfast_hunt_passwords").patch_hashlib(importlib.import_module("hashlib"))
    if "any" not in SETTINGS["allow"]:
        with required("socket"):
            watch_outside()
    sys.meta_path.insert(0, PatchAfterImport())
    # Connect last, so that `hunt` does not rely on an adapter that has failed to start.
    channel()
