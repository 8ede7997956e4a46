"""Reports the requests and jobs of a test, and forks the test before those that a search needs.

A *call* is a request or a job. An *image* is a forked test process that waits just before one call. For each
run of the search, the image forks again, and that *fork* makes the call and exits. `SETTINGS` has the key
"run" only in such a fork. A *moved* request comes from another test, and a fork sends it in place of its own.
See search/forks.ts.
"""

import base64
import collections
import contextlib
import gc
import io
import os
import resource
import signal
import socket
import struct
import sys
import threading
import time
import types
import urllib.parse

from holdfast_hunt_base import (
    SETTINGS,
    adapting,
    channel,
    is_inside,
    psycopg_connections,
    sqlalchemy_drivers,
    wrap,
)
from holdfast_hunt_threads import await_threads, skipped_libraries, waiting_threads, watch_lost_threads

TRANSPORT = {"connection", "content-length", "transfer-encoding", "accept-encoding"}
IS_SERVED = SETTINGS["isServed"]
WANTED = SETTINGS.get("entry", {}).get("operations", [])
TESTS = SETTINGS.get("entry", {}).get("tests")
# The startup code with which a fork asks the proxy to restore a saved session. See proxy/proxy.ts.
RESUME = 80877200
# This header identifies a request's Django Ninja router, so that the request reaches the same router when it
# is replayed inside another test.
NINJA_ROUTER = "x-ninja-router"
STAYS_IN_TRANSACTION = "a fork cannot leave the test's transaction: use --serve"

counts, unit_tests, abandoned = collections.Counter(), [""], []
shared_fixtures, ninja_routers = [], []
# Notes for the report, which each fork sends with its result.
remarks = []


@contextlib.contextmanager
def call(method, url, headers, read_body=bytes):
    """Surrounds a request or a job, and yields a dict for its outcome.

    The caller adds the status to the dict, and the route, headers and body if it knows them. In a fork, the
    dict may have the key "moved": the request of another test, which the caller must send instead.
    """
    outcome = {"status": 500, "headers": {}, "body": b""}
    if is_inside.get() or "run" in SETTINGS:
        yield outcome
        return
    test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0] or unit_tests[-1]
    # Calls are numbered within their test. A fixture with a wider scope runs in whichever test needs it
    # first, which changes if fewer tests run. So its calls are numbered separately.
    series = f"{test}#{shared_fixtures[-1]}:" if shared_fixtures else f"{test}#"
    counts[series] += 1
    key, token = f"{series}{counts[series]}", is_inside.set(True)
    try:
        if SETTINGS["role"] == "tests":
            yield from record(test, key, request_of(method, url, headers, read_body() if IS_SERVED else b""), outcome)
        elif key in WANTED and leave_image(key, request_of(method, url, headers, read_body())):
            outcome["moved"] = SETTINGS["run"].get("request")
            yield from repeat(outcome)
        else:
            yield outcome
    finally:
        is_inside.reset(token)
        if key in WANTED:
            channel().call("passed", {"key": key, "status": outcome["status"]})


def request_of(method, url, headers, body):
    # Drop the host "testserver", which test clients send by default, because a real server would reject it.
    headers = {name: value for name, value in headers.items() if name not in TRANSPORT and value not in ("", "testserver")}
    try:
        text, encoding = body.decode(), "utf8"
    except UnicodeDecodeError:
        text, encoding = base64.b64encode(body).decode(), "base64"
    return {"method": method, "url": url, "headers": headers, "body": text, "encoding": encoding}


def body_of(request):
    return request["body"].encode() if request["encoding"] == "utf8" else base64.b64decode(request["body"])


def record(test, key, request, outcome):
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    forked = {"script": test, "image": key, "memoryBytes": memory}
    number = channel().call("begin", {"isTest": True, **({"script": ""} if IS_SERVED else forked)})
    try:
        yield outcome
    finally:
        channel().call("end", {"id": number, "request": request, "status": outcome["status"], "route": outcome.get("route")})


# Forks


def leave_image(key, request):
    """Forks an image of the test at this call.

    Returns False in the test, and True in each fork of the image. The image itself never returns.
    """
    sockets = dict(database_sockets())
    connections = [{"port": port, "isAutocommit": is_autocommit(descriptor)} for descriptor, port in sockets.items()]
    start = {"key": key, "request": request, "connections": connections, "hasThreads": threading.active_count() > 1}
    sessions = channel().call("image", start)
    waiting = waiting_threads()
    loop = sys.modules["asyncio"]._get_running_loop() if "asyncio" in sys.modules else None
    task = loop and sys.modules["asyncio"].current_task(loop)
    if os.fork():
        return False

    def required(module, consequence):
        return adapting(module, consequence, lambda problem: fail(key, problem))

    try:
        with required("socket", "a fork would use the test's connections"):
            for descriptor in sockets:
                os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
        with adapting("datetime", "hunt does not set the clock back, and a token of the test may expire", remarks.append):
            shift_clock()
        if "sqlalchemy.orm.session" in sys.modules:
            leave_sqlalchemy_transaction(lambda: required("sqlalchemy", STAYS_IN_TRANSACTION))
        # Garbage collection would write to memory pages that the forks share, forcing each fork to copy them.
        gc.freeze()
        signal_children(signal.SIG_IGN)
        while True:
            SETTINGS["run"] = channel().call("next", key)
            if not os.fork():
                break
        signal_children(signal.SIG_DFL)
        channel().call("started", {"id": SETTINGS["run"]["id"], "pid": os.getpid()})
        with required("socket", "a fork cannot connect to the database"):
            for descriptor, session in zip(sockets, sessions):
                reconnect(descriptor, session)
        with required("django", STAYS_IN_TRANSACTION):
            leave_django_transaction()
        if loop is not None:
            with required(type(loop).__module__, "a fork has no event loop: use --serve"):
                revive(loop, task)
        with required("threading", "a fork would not notice work for the test's threads"):
            watch_lost_threads(waiting, lambda: finish({"problem": "hands work to another thread", "needsThread": True}))
        return True
    except BaseException as error:
        fail(key, f"cannot fork a test ({type(error).__name__}: {error})")


def fail(key, problem):
    """Reports that no fork of this image can be trusted, and ends the process.

    The process must not return, because it would run the rest of the test again.
    """
    try:
        channel().call("failed", {"key": key, "problem": problem})
    finally:  # The call fails if the hunt has ended.
        os._exit(1)


def signal_children(handler):
    with contextlib.suppress(ValueError):
        signal.signal(signal.SIGCHLD, handler)


def repeat(outcome):
    try:
        yield outcome
        await_threads(lambda name: channel().call("waits", {"id": SETTINGS["run"]["id"], "thread": name}))
    except BaseException as error:
        outcome.update(status=500, headers={}, body=type(error).__name__.encode())
    for library in sorted(skipped_libraries):
        remarks.append(f"hunt did not wait for a daemon thread of {library}")
    finish({**outcome, "body": outcome["body"].decode("utf8", "replace"), "remarks": remarks})


def finish(result):
    try:
        channel().call("finished", {"id": SETTINGS["run"]["id"], **result})
    finally:
        os._exit(0)


def database_sockets():
    """Yields the descriptor and the local port of each connection to the proxy."""
    for descriptor in map(int, os.listdir("/dev/fd")):
        with contextlib.suppress(OSError):
            one = socket.socket(fileno=descriptor)
            try:
                if one.family == socket.AF_INET and one.getpeername()[1] in channel().ports.values():
                    yield descriptor, one.getsockname()[1]
            finally:
                one.detach()


def is_autocommit(descriptor):
    """False if the driver of this connection sends BEGIN by itself before a statement outside a transaction.
    """
    modes = [one.autocommit for one in psycopg_connections if not one.closed and one.fileno() == descriptor]
    return modes[0] if modes else "asyncpg" not in sqlalchemy_drivers


def reconnect(descriptor, session):
    """Replaces the driver's socket by a new connection to the proxy, which restores the saved session.

    The file descriptor stays the same, so the driver notices nothing.
    """
    with socket.socket() as fresh:
        fresh.connect(("127.0.0.1", SETTINGS["run"]["port"]))
        fresh.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        fresh.sendall(struct.pack("!iii", 12, RESUME, session))
        fresh.setblocking(False)
        os.dup2(fresh.fileno(), descriptor)


def leave_django_transaction():
    """Gives Django a new connection, outside the transaction of a TestCase.

    Inside that transaction, Django would omit some of the transactions that it begins in production.
    """
    if "django.db" in sys.modules and sys.modules["django.conf"].settings.configured:
        for one in sys.modules["django.db"].connections.all():
            if one.in_atomic_block and one.vendor == "postgresql":
                abandoned.append(one.connection)
                one.connection, one.in_atomic_block = None, False
                one.connect()


def leave_sqlalchemy_transaction(guarded):
    """Makes a session that has joined its test's transaction behave like a request's own session.

    `guarded()` returns a context manager that reports any error and exits the fork. If an error were ignored
    here, the request might never commit, and the search would pass without testing anything.
    """

    # A session that has joined the test's transaction never really commits: at most, it releases a savepoint.
    # So send a real COMMIT afterwards. For any other session, the extra COMMIT has no effect.
    def commit(session):
        connections = set()
        with guarded():
            if hasattr(session, "in_nested_transaction") and not session.in_nested_transaction():
                connections = {one[0] for one in session.get_transaction()._connections.values()}
        # This is outside `guarded`, because an error of the COMMIT itself belongs to the application.
        for connection in connections:
            connection.dialect.do_commit(connection.connection)

    with guarded():
        from sqlalchemy import event, inspect
        from sqlalchemy.orm.session import Session, _sessions

        event.listen(Session, "after_commit", commit)
        # Expire the objects that the test has loaded. Their cached values would hide the writes of the other
        # call in the search, even if that call has finished before.
        for session in list(_sessions.values()):
            for instance in list(session.identity_map.values()):
                state = inspect(instance)
                if not state.modified:
                    session.expire(instance)
                    # Keep the primary key loaded. A test may pass its user to an asynchronous view, which
                    # cannot load the id lazily.
                    for column, value in zip(state.mapper.primary_key, state.identity):
                        state.dict[state.mapper.get_property_by_column(column).key] = value


def patch_sqlalchemy_session(module):
    """Makes `Session.get` send its query during a recorded call, even if the test has loaded the object.

    In production, a request would have to read that row, so the recording must show the read.
    """

    def look_up(original, *args, **kwargs):
        return None if is_inside.get() and sys._getframe(2).f_code.co_name == "_get_impl" else original(*args, **kwargs)

    if SETTINGS["role"] == "tests" and hasattr(module.Session, "_identity_lookup"):
        wrap(module.Session, "_identity_lookup", look_up)


def shift_clock():
    """Lets each fork shift the clock, so that a token of the test does not expire during the search."""
    import ctypes
    import datetime

    real = time.time
    machine = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
    if not isinstance(real, types.BuiltinFunctionType) or (machine and machine.is_travelling()):
        return  # The test has set the clock itself.
    wrap(time, "time", lambda now: now() + SETTINGS.get("run", {}).get("aheadMs", 0) / 1000)
    wrap(time, "time_ns", lambda now: now() + int(SETTINGS.get("run", {}).get("aheadMs", 0) * 1e6))
    for module in list(sys.modules.values()):
        if type(module) is types.ModuleType and vars(module).get("time") is real:  # after "from time import time"
            module.time = time.time
    # `datetime` is written in C, so its methods cannot be assigned. Other modules have imported the class
    # already, so it cannot be replaced either. Change its method table in place.
    (methods,) = gc.get_referents(vars(datetime.datetime))
    methods["now"] = classmethod(lambda cls, tz=None: cls.fromtimestamp(time.time(), tz))
    methods["utcnow"] = classmethod(lambda cls: cls.now(datetime.timezone.utc).replace(tzinfo=None))
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(datetime.datetime))


def revive(loop, task):
    """Makes the event loop usable in a fork, with its own selector and worker threads.

    Only the task of the call goes on. The pending callbacks of other tasks are cancelled.
    """
    sys.modules["asyncio"]._set_running_loop(loop)
    # Since Python 3.14, a fork also forgets the current task, which timeouts and task groups need.
    if task is not None and sys.modules["asyncio"].current_task(loop) is None:
        sys.modules["asyncio"]._enter_task(loop, task)
    shared, loop._selector = loop._selector, type(loop._selector)()
    for key in shared.get_map().values():
        if key.fd != loop._ssock.fileno():
            loop._selector.register(key.fd, key.events, key.data)
    loop._make_self_pipe()
    for handle in [*loop._scheduled, *loop._ready]:
        handle.cancel()
    loop._default_executor = None
    # AnyIO's idle worker threads do not exist in the fork, so forget them. Newer versions of AnyIO lack this
    # variable, and replace their threads after a fork themselves.
    with contextlib.suppress(LookupError, AttributeError):
        sys.modules["anyio._backends._asyncio"]._threadpool_idle_workers.get().clear()


# Where requests and jobs enter each framework


def wsgi_call(environ, read_body, **added):
    names = [name for name in environ if name.startswith(("HTTP_", "CONTENT_TYPE"))]
    headers = {name.replace("HTTP_", "", 1).lower().replace("_", "-"): str(environ[name]) for name in names}
    path = urllib.parse.quote(environ.get("SCRIPT_NAME", "") + environ["PATH_INFO"], safe="/:@,=+", encoding="latin1")
    url = f"{path}?{environ['QUERY_STRING']}" if environ.get("QUERY_STRING") else path
    return call(environ["REQUEST_METHOD"], url, {**headers, **added}, read_body)


def moved_environ(environ, request):
    (path, _, query), body = request["url"].partition("?"), body_of(request)
    moved = {name: value for name, value in environ.items() if name == "HTTP_HOST" or not name.startswith(("HTTP_", "CONTENT_"))}
    for name, value in request["headers"].items():
        moved["CONTENT_TYPE" if name == "content-type" else "HTTP_" + name.upper().replace("-", "_")] = value
    moved["PATH_INFO"] = urllib.parse.unquote(path, "latin1")[len(environ.get("SCRIPT_NAME", "")) :]
    moved.update(REQUEST_METHOD=request["method"], QUERY_STRING=query, CONTENT_LENGTH=str(len(body)))
    return {**moved, "wsgi.input": io.BytesIO(body)}


def moved_scope(scope, request):
    path, _, query = request["url"].partition("?")
    headers = {name: value for name, value in scope["headers"] if name == b"host"}
    headers.update((name.encode("latin1"), value.encode("latin1")) for name, value in request["headers"].items())
    headers[b"content-length"] = str(len(body_of(request))).encode()
    target = {"path": urllib.parse.unquote(path), "raw_path": path.encode(), "query_string": query.encode("latin1")}
    return {**scope, **target, "method": request["method"], "headers": list(headers.items())}


def lowered(headers):
    return {name.lower(): value for name, value in headers}


def route_of(path, parameters):
    names = {str(value): f"<{name}>" for name, value in parameters.items() if value}
    return "/".join(names.get(segment, segment) for segment in path.split("/"))


def patch_django(base):
    def django_call(request):
        from django.conf import settings

        if WANTED:
            # Load the URL patterns before the fork. Otherwise each fork would import the views.
            base.get_resolver().reverse_dict
        # The test client skips the CSRF check, but the server of --serve does not. So add a token to the
        # recorded request. Any token passes if the cookie and the header agree.
        token, header = "h" * 32, settings.CSRF_HEADER_NAME[5:].lower().replace("_", "-")
        cookie = "; ".join(filter(None, [request.META.get("HTTP_COOKIE"), f"{settings.CSRF_COOKIE_NAME}={token}"]))
        csrf = {"cookie": cookie, header: token} if IS_SERVED and getattr(request, "_dont_enforce_csrf_checks", False) else {}
        return wsgi_call({**request.META, "PATH_INFO": request.path_info.encode().decode("latin1")}, lambda: request.body, **csrf)

    def chosen(outcome, request):
        moved = outcome.get("moved")
        if moved is None:
            return request
        if hasattr(request, "scope"):
            other = type(request)(moved_scope(request.scope, moved), io.BytesIO(body_of(moved)))
        else:
            other = type(request)(moved_environ(request.environ, moved))
        # Test clients store a forced login and the CSRF exemption on the request. Copy them to its
        # replacement.
        vars(other).update(
            {
                name: value
                for name, value in vars(request).items()
                if name.startswith(("_force_auth", "_dont_enforce"))
            }
        )
        return other

    def noted(outcome, request, response):
        route = getattr(request.resolver_match, "route", None)
        if route:
            is_regex = "^" in route or "(" in route
            outcome["route"] = route_of(request.path_info, request.resolver_match.kwargs) if is_regex else "/" + route.rstrip("$")
        outcome.update(status=response.status_code, headers=lowered(response.items()), body=getattr(response, "content", b""))
        return response

    def respond(original, self, request):
        with django_call(request) as outcome:
            return noted(outcome, request, original(self, chosen(outcome, request)))

    async def respond_async(original, self, request):
        with django_call(request) as outcome:
            return noted(outcome, request, await original(self, chosen(outcome, request)))

    wrap(base.BaseHandler, "get_response", respond)
    if hasattr(base.BaseHandler, "get_response_async"):
        wrap(base.BaseHandler, "get_response_async", respond_async)


def list_instances(class_name):
    def init(original, self, *args, **kwargs):
        ninja_routers.append(self)
        original(self, *args, **kwargs)

    return lambda module: wrap(getattr(module, class_name), "__init__", init)


def patch_ninja(clients):
    """Reports the requests of Django Ninja's test clients, which `patch_django` does not see.

    These clients call a view without Django's handler, by a path that is relative to the view's router.
    """
    from django.core.handlers.base import BaseHandler
    from django.http import QueryDict

    def ninja_call(client, request):
        headers = {name: str(value) for name, value in lowered(request.headers.items()).items()}
        headers[NINJA_ROUTER] = str(ninja_routers.index(client.router_or_app))
        body = request.body or request.POST.urlencode()
        return call(
            request.method,
            "/" + request.path.lstrip("/"),
            headers,
            lambda: body.encode() if isinstance(body, str) else body,
        )

    def chosen(outcome, client, view, request, parameters):
        moved = outcome.get("moved")
        if moved is not None:
            other, body = type(client)(ninja_routers[int(moved["headers"][NINJA_ROUTER])]), body_of(moved)
            kept = {"headers": moved["headers"], "user": request.user, "COOKIES": request.COOKIES, "body": body}
            view, request, parameters = other._resolve(moved["method"], moved["url"], QueryDict(body), kept)
        outcome["route"] = route_of("/" + request.path.lstrip("/").partition("?")[0], parameters)
        # Ninja's test client skips ATOMIC_REQUESTS, which a server would apply. Apply it in a fork, which
        # could otherwise show a fault that production does not have.
        return BaseHandler().make_view_atomic(view) if "run" in SETTINGS else view, request, parameters

    def noted(outcome, response):
        outcome.update(status=response.status_code, headers=lowered(response.items()), body=response.content)
        return response

    def respond(original, self, view, request, parameters):
        with ninja_call(self, request) as outcome:
            return noted(outcome, original(self, *chosen(outcome, self, view, request, parameters)))

    async def respond_async(original, self, view, request, parameters):
        with ninja_call(self, request) as outcome:
            return noted(outcome, await original(self, *chosen(outcome, self, view, request, parameters)))

    # Do not record these requests with --serve. Their paths lack the router's prefix, so a real server could
    # not replay them.
    if not IS_SERVED:
        wrap(clients.TestClient, "_call", respond)
        wrap(clients.TestAsyncClient, "_call", respond_async)


def patch_flask(app):
    def respond(original, self, environ, start_response):
        def read_body():
            environ["wsgi.input"] = io.BytesIO(environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)))
            return environ["wsgi.input"].getvalue()

        def start(status, headers, *rest):
            rule = getattr(environ.get("werkzeug.request"), "url_rule", None)
            outcome.update(status=int(status[:3]), headers=lowered(headers), route=rule and rule.rule)
            return start_response(status, headers, *rest)

        with wsgi_call(environ, read_body) as outcome:
            if outcome.get("moved"):
                environ = moved_environ(environ, outcome["moved"])
            body = original(self, environ, start)
            if "run" not in SETTINGS:
                return body
            outcome["body"] = b"".join(body)
            return [outcome["body"]]

    wrap(app.Flask, "__call__", respond)


def patch_starlette(applications):
    original = applications.Starlette.__call__

    def decoded(headers):
        return lowered((name.decode("latin1"), value.decode("latin1")) for name, value in headers)

    # This must be `async def`, because servers recognize ASGI 3 by a coroutine function.
    async def respond(self, scope, receive, send):
        if scope["type"] != "http":
            return await original(self, scope, receive, send)
        parts = []
        while (IS_SERVED or WANTED) and not is_inside.get() and (not parts or parts[-1].get("more_body")):
            parts.append(await receive())

        async def receive_again():
            return parts.pop(0) if parts else await receive()

        async def note(message):
            if message["type"] == "http.response.start":
                outcome.update(status=message["status"], headers=decoded(message.get("headers", [])))
                outcome["route"] = route_of(scope["path"], scope.get("path_params", {}))
            outcome["body"] += message.get("body", b"")
            # Pass the response to the test client, except in a forked process that replays the request. The
            # client's thread does not survive the fork.
            if "run" not in SETTINGS:
                await send(message)

        url = "?".join(filter(None, [urllib.parse.quote(scope["path"]), scope["query_string"].decode("latin1")]))
        with call(
            scope["method"],
            url,
            decoded(scope["headers"]),
            lambda: b"".join(one.get("body", b"") for one in parts),
        ) as outcome:
            if outcome.get("moved"):
                scope, parts = moved_scope(scope, outcome["moved"]), [{"type": "http.request", "body": body_of(outcome["moved"])}]
            await original(self, scope, receive_again, note)

    applications.Starlette.__call__ = respond


def patch_celery(task):
    def perform(original, self, *args, **kwargs):
        with call("JOB", self.name, {}) as outcome:
            result = original(self, *args, **kwargs)
            outcome["status"] = 500 if isinstance(result, task.EagerResult) and result.failed() else 200
            return result

    for name in () if IS_SERVED else ("__call__", "apply"):
        wrap(task.Task, name, perform)


# Test runners


def patch_unittest(unittest):
    def run(original, self, *args, **kwargs):
        unit_tests.append(self.id())
        try:
            return original(self, *args, **kwargs)
        finally:
            unit_tests.pop()

    def add(original, self, test):
        if TESTS is None or not isinstance(test, unittest.TestCase) or test.id() in TESTS:
            original(self, test)

    wrap(unittest.TestCase, "run", run)
    wrap(unittest.BaseTestSuite, "addTest", add)


def patch_pytest(config):
    class Plugin:
        @config.hookimpl(hookwrapper=True)
        def pytest_fixture_setup(self, fixturedef):
            outer = len(shared_fixtures)
            if fixturedef.scope != "function":
                shared_fixtures.append(fixturedef.argname)
            yield
            del shared_fixtures[outer:]

        # Run first, because a worker of pytest-xdist reports its list of tests in this same hook.
        @config.hookimpl(tryfirst=True)
        def pytest_collection_finish(self, session):
            session.items[:] = [item for item in session.items if TESTS is None or item.nodeid in TESTS]

    def parse(original, self, *args, **kwargs):
        original(self, *args, **kwargs)
        self.pluginmanager.register(Plugin())
        # Reduce pytest-xdist to one worker, because calls are recorded one at a time anyway. Do not turn it
        # off, because fixtures may ask for the worker's name.
        if getattr(self.option, "numprocesses", None):
            self.option.numprocesses = 1

    wrap(config.Config, "parse", parse)


PATCHES = {
    "django.core.handlers.base": patch_django,
    "ninja.main": list_instances("NinjaAPI"),
    "ninja.router": list_instances("Router"),
    "ninja.testing.client": patch_ninja,
    "flask.app": patch_flask,
    "starlette.applications": patch_starlette,
    "celery.app.task": patch_celery,
    "unittest": patch_unittest,
    "_pytest.config": patch_pytest,
    "sqlalchemy.orm.session": patch_sqlalchemy_session,
}
