"""Reports the requests and jobs of a test, and forks the test at those that a search needs. See search/forks.ts."""

import base64
import collections
import contextlib
import contextvars
import gc
import io
import os
import resource
import signal
import socket
import struct
import sys
import threading
import urllib.parse

from sitecustomize import SETTINGS, channel, wrap

TRANSPORT = {"connection", "content-length", "transfer-encoding", "accept-encoding"}
IS_SERVED = SETTINGS["isServed"]
WANTED = SETTINGS.get("entry", {}).get("operations", [])
TESTS = SETTINGS.get("entry", {}).get("tests")
RESUME = 80877200  # see proxy/proxy.ts

is_inside = contextvars.ContextVar("is_inside", default=False)
counts, unit_tests, abandoned = collections.Counter(), [""], []


@contextlib.contextmanager
def call(method, url, headers, read_body=bytes):
    """Surrounds a request or a job. The caller adds the status, and the route, headers and body if it knows them."""
    outcome = {"status": 500, "headers": {}, "body": b""}
    if is_inside.get() or "run" in SETTINGS:
        yield outcome
        return
    test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0] or unit_tests[-1]
    counts[test] += 1
    key, token = f"{test}#{counts[test]}", is_inside.set(True)
    try:
        if SETTINGS["role"] == "tests":
            yield from record(test, key, request_of(method, url, headers, read_body() if IS_SERVED else b""), outcome)
        elif key in WANTED and leave_image(key):
            yield from repeat(outcome)
        else:
            yield outcome
    finally:
        is_inside.reset(token)
        if key in WANTED:
            channel().call("passed", key)


def request_of(method, url, headers, body):
    # A server does not know the host name that test clients use by default.
    headers = {name: value for name, value in headers.items() if name not in TRANSPORT and value not in ("", "testserver")}
    try:
        text, encoding = body.decode(), "utf8"
    except UnicodeDecodeError:
        text, encoding = base64.b64encode(body).decode(), "base64"
    return {"method": method, "url": url, "headers": headers, "body": text, "encoding": encoding}


def record(test, key, request, outcome):
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    forked = {"script": test, "image": key, "memoryBytes": memory, "reconnects": "django.db" in sys.modules}
    number = channel().call("begin", {"isTest": True, **({"script": ""} if IS_SERVED else forked)})
    try:
        yield outcome
    finally:
        channel().call("end", {"id": number, "request": request, "status": outcome["status"], "route": outcome.get("route")})


# Forks


def leave_image(key):
    """Returns False in the test, and True in each fork of the image. The image itself never returns."""
    sockets = dict(database_sockets())
    sessions = channel().call("image", {"key": key, "ports": list(sockets.values())})
    waiters = [frame.f_locals.get("waiter") for frame in sys._current_frames().values()]
    loop = sys.modules["asyncio"]._get_running_loop() if "asyncio" in sys.modules else None
    if os.fork():
        return False
    try:
        gc.freeze()  # A collection would copy the pages that the forks share.
        signal_children(signal.SIG_IGN)
        for descriptor in sockets:
            os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
        while True:
            SETTINGS["run"] = channel().call("next", key)
            if not os.fork():
                break
        signal_children(signal.SIG_DFL)
        channel().call("started", {"id": SETTINGS["run"]["id"], "pid": os.getpid()})
        for descriptor, session in zip(sockets, sessions):
            reconnect(descriptor, session)
        leave_django_transaction()
        if loop is not None:
            revive(loop)
        watch_lost_threads(waiters)
        return True
    except BaseException:  # The hunt has ended. The rest of the test must not run again.
        os._exit(1)


def signal_children(handler):
    with contextlib.suppress(ValueError):
        signal.signal(signal.SIGCHLD, handler)


def repeat(outcome):
    try:
        yield outcome
        for thread in threading.enumerate():
            if thread is not threading.current_thread() and not thread.name.startswith(("AnyIO", "asyncio", "ThreadPool")):
                thread.join()
    except BaseException as error:
        outcome.update(status=500, headers={}, body=type(error).__name__.encode())
    finish({**outcome, "body": outcome["body"].decode("utf8", "replace")})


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


def reconnect(descriptor, session):
    """Puts a new connection under the driver, which notices nothing. The proxy restores the session."""
    with socket.socket() as fresh:
        fresh.connect(("127.0.0.1", SETTINGS["run"]["port"]))
        fresh.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        fresh.sendall(struct.pack("!iii", 12, RESUME, session))
        fresh.setblocking(False)
        os.dup2(fresh.fileno(), descriptor)


def leave_django_transaction():
    """Inside the transaction of a TestCase, Django would omit some transactions of its own."""
    if "django.db" in sys.modules and sys.modules["django.conf"].settings.configured:
        for one in sys.modules["django.db"].connections.all():
            if one.in_atomic_block and one.vendor == "postgresql":
                abandoned.append(one.connection)
                one.connection, one.in_atomic_block = None, False
                one.connect()


def revive(loop):
    """Gives the event loop its own selector and worker threads. Its other tasks stay asleep."""
    sys.modules["asyncio"]._set_running_loop(loop)
    shared, loop._selector = loop._selector, type(loop._selector)()
    for key in shared.get_map().values():
        if key.fd != loop._ssock.fileno():
            loop._selector.register(key.fd, key.events, key.data)
    loop._make_self_pipe()
    for handle in [*loop._scheduled, *loop._ready]:
        handle.cancel()
    loop._default_executor = None
    with contextlib.suppress(LookupError):
        sys.modules["anyio._backends._asyncio"]._threadpool_idle_workers.get().clear()


def watch_lost_threads(waiters):
    """Ends the run if it hands work to a thread of the test. That work would never be done."""
    from concurrent.futures import ThreadPoolExecutor

    def unless(is_lost):
        problem = {"problem": "hands work to another thread"}
        return lambda run, self, *args, **kwargs: finish(problem) if is_lost(self) else run(self, *args, **kwargs)

    wrap(threading.Condition, "notify", unless(lambda self: any(one in waiters for one in self._waiters)))
    wrap(ThreadPoolExecutor, "submit", unless(lambda self: not all(one.is_alive() for one in self._threads)))


# Entries of applications


def wsgi_call(environ, read_body, **added):
    names = [name for name in environ if name.startswith(("HTTP_", "CONTENT_TYPE"))]
    headers = {name.replace("HTTP_", "", 1).lower().replace("_", "-"): str(environ[name]) for name in names}
    path = urllib.parse.quote(environ.get("SCRIPT_NAME", "") + environ["PATH_INFO"], safe="/:@,=+", encoding="latin1")
    url = f"{path}?{environ['QUERY_STRING']}" if environ.get("QUERY_STRING") else path
    return call(environ["REQUEST_METHOD"], url, {**headers, **added}, read_body)


def lowered(headers):
    return {name.lower(): value for name, value in headers}


def route_of(path, parameters):
    names = {str(value): f"<{name}>" for name, value in parameters.items() if value}
    return "/".join(names.get(segment, segment) for segment in path.split("/"))


def patch_django(base):
    def django_call(request):
        from django.conf import settings

        if WANTED:
            base.get_resolver().reverse_dict  # Otherwise each fork would import the views.
        # The test client skips the CSRF check, but the server does not. Any token passes if cookie and header agree.
        token, header = "h" * 32, settings.CSRF_HEADER_NAME[5:].lower().replace("_", "-")
        cookie = "; ".join(filter(None, [request.META.get("HTTP_COOKIE"), f"{settings.CSRF_COOKIE_NAME}={token}"]))
        csrf = {"cookie": cookie, header: token} if IS_SERVED and getattr(request, "_dont_enforce_csrf_checks", False) else {}
        return wsgi_call({**request.META, "PATH_INFO": request.path_info.encode().decode("latin1")}, lambda: request.body, **csrf)

    def noted(outcome, request, response):
        route = getattr(request.resolver_match, "route", None)
        if route:
            is_regex = "^" in route or "(" in route
            outcome["route"] = route_of(request.path_info, request.resolver_match.kwargs) if is_regex else "/" + route.rstrip("$")
        outcome.update(status=response.status_code, headers=lowered(response.items()), body=getattr(response, "content", b""))
        return response

    def respond(original, self, request):
        with django_call(request) as outcome:
            return noted(outcome, request, original(self, request))

    async def respond_async(original, self, request):
        with django_call(request) as outcome:
            return noted(outcome, request, await original(self, request))

    wrap(base.BaseHandler, "get_response", respond)
    if hasattr(base.BaseHandler, "get_response_async"):
        wrap(base.BaseHandler, "get_response_async", respond_async)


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

    async def respond(self, scope, receive, send):  # Servers recognize ASGI 3 by the coroutine function.
        if scope["type"] != "http":
            return await original(self, scope, receive, send)
        parts = []
        while IS_SERVED and (not parts or parts[-1].get("more_body")):
            parts.append(await receive())

        async def receive_again():
            return parts.pop(0) if parts else await receive()

        async def note(message):
            if message["type"] == "http.response.start":
                outcome.update(status=message["status"], headers=decoded(message.get("headers", [])))
                outcome["route"] = route_of(scope["path"], scope.get("path_params", {}))
            outcome["body"] += message.get("body", b"")
            if "run" not in SETTINGS:  # In a fork, the thread of the client is gone.
                await send(message)

        url = "?".join(filter(None, [urllib.parse.quote(scope["path"]), scope["query_string"].decode("latin1")]))
        with call(scope["method"], url, decoded(scope["headers"]), lambda: b"".join(one.get("body", b"") for one in parts)) as outcome:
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


def patch_pytest(main):
    def collect(original, self, *args, **kwargs):
        result = original(self, *args, **kwargs)
        self.items[:] = [item for item in self.items if TESTS is None or item.nodeid in TESTS]
        return result

    wrap(main.Session, "perform_collect", collect)


PATCHES = {
    "django.core.handlers.base": patch_django,
    "flask.app": patch_flask,
    "starlette.applications": patch_starlette,
    "celery.app.task": patch_celery,
    "unittest": patch_unittest,
    "_pytest.main": patch_pytest,
}
