"""Tests a service against untrusted clients, broken connections and many threads."""

import asyncio
import io
import json
import re
import socket
import struct
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from wsgiref.simple_server import make_server as make_wsgi_server

import psycopg
import pytest
from django.core.handlers.wsgi import WSGIRequest
from django.db import connections, transaction
from packaging.specifiers import SpecifierSet
from support import TOKEN, free_port, is_listening, on, raises, until
from thriftpy2.rpc import client_context

import holdfast_client
from holdfast_client import Event, Service, StepCall, aio
from holdfast_client import django as holdfast_django
from holdfast_client._wire import IDL
from holdfast_client.thrift import extend

ROOT = Path(__file__).parents[3]
HEADERS = {
    "authorization": f"Bearer {TOKEN}",
    "content-type": "application/json",
    "holdfast-saga": "order-1",
    "holdfast-step": "debit",
    "holdfast-phase": "do",
    "holdfast-epoch": "1",
}
KINDS = [partial(Service, "a", None), partial(aio.Service, "a", None), partial(holdfast_django.Service, "a")]


@pytest.mark.parametrize("create", KINDS)
def test_a_missing_token_does_not_disable_authentication(create):
    with raises("CONFIG_INVALID", "token is None.*UNAUTHENTICATED"):
        create(token=None)
    for token in ("", "None", "unauthenticated", [], [None], [holdfast_client.UNAUTHENTICATED], False):
        with raises("CONFIG_INVALID", "token"):
            create(token=token)


def test_an_unauthenticated_service_answers_everyone():
    service = Service("a", None, token=holdfast_client.UNAUTHENTICATED)
    service.external_step("a")(lambda *_: "ran")
    assert extend(service)[1].holdfastStep(IDL.StepCall("a", "s", "a", "do", 1, "1")).resultJson == '"ran"'


def recording(service):
    inputs = []
    service.external_step("debit")(lambda input, _: inputs.append(input))
    return inputs


def django_view(service):
    [route] = service.urls[0]

    def application(environ, start_response):
        response = route.callback(WSGIRequest(environ))
        start_response(f"{response.status_code} {response.reason_phrase}", [])
        return [response.content]

    return application


@pytest.mark.parametrize("application", [lambda service: service.wsgi, django_view], ids=["wsgi", "django"])
@pytest.mark.parametrize(
    ("framing", "body", "problem"),
    [
        ("content-length: 0", "", "is empty"),
        ("content-length: 4", "", "was cut off"),
        ("content-length: 4", "12", "was cut off"),
        ("transfer-encoding: chunked", "4\r\n1250\r\n0\r\n\r\n", "chunked"),
        ("transfer-encoding: chunked\r\ncontent-length: 1", "4\r\n1250\r\n0\r\n\r\n", "chunked"),
        ("content-length: -4", "1250", "Content-Length"),
    ],
)
def test_a_broken_body_runs_no_step(places, application, framing, body, problem):
    def send(framing, body):
        head = "".join(f"{name}: {value}\r\n" for name, value in HEADERS.items())
        with socket.create_connection(server.server_address, timeout=60) as client:
            client.sendall(f"POST /steps/debit HTTP/1.1\r\n{head}{framing}\r\n\r\n{body}".encode())
            client.shutdown(socket.SHUT_WR)
            server.handle_request()
            return client.makefile().read()

    service = holdfast_django.Service("test", token=TOKEN)
    inputs = recording(service)
    with make_wsgi_server("127.0.0.1", 0, application(service)) as server:
        answer = send(framing, body)
        assert " 400 " in answer and problem in answer
        assert " 200 " in send("content-length: 4", "1250")
    assert inputs == [1250]


def test_a_body_that_the_server_cannot_read_runs_no_step():
    class Broken(io.RawIOBase):
        def read(self, _):
            raise ConnectionResetError

    service, answers = Service("test", None, token=TOKEN), []
    inputs = recording(service)
    environ = {f"HTTP_{name.upper().replace('-', '_')}": value for name, value in HEADERS.items()}
    environ.update(REQUEST_METHOD="POST", PATH_INFO="/steps/debit", CONTENT_TYPE="application/json")
    for length in ("4", "four"):
        sent = {**environ, "CONTENT_LENGTH": length, "wsgi.input": Broken()}
        service.wsgi(sent, lambda status, _: answers.append(status))
    assert (answers, inputs) == (["400 Bad Request"] * 2, [])


@pytest.mark.parametrize(
    ("framing", "parts", "ran"),
    [
        ({"content-length": "0"}, [b""], []),
        ({"content-length": "4"}, [b"12"], []),
        ({"transfer-encoding": "chunked"}, [b"12", b"50"], [1250]),
    ],
)
def test_runs_only_a_complete_body_over_asgi(framing, parts, ran):
    service = aio.Service("test", None, token=TOKEN)
    inputs, left = recording(service), list(parts)

    async def receive():
        return {"type": "http.request", "body": left.pop(0), "more_body": bool(left)}

    scope = {"type": "http", "method": "POST", "path": "/steps/debit"}
    scope["headers"] = [(name.encode(), value.encode()) for name, value in {**HEADERS, **framing}.items()]
    asyncio.run(service.asgi(scope, receive, lambda _: asyncio.sleep(0)))
    assert inputs == ran


def read_from_pool(*_):
    with connections["pooled"].cursor() as cursor:
        cursor.execute("select 1")


@on("django-psycopg")
@pytest.mark.parametrize("kind", ["django", "plain"])
def test_releases_every_connection_of_django_after_every_call(stack, kind):
    is_django = kind == "django"
    service = (
        holdfast_django.Service("test", token=TOKEN, using="psycopg")
        if is_django
        else Service("test", partial(psycopg.connect, stack.place), token=TOKEN)
    )
    service.external_step("charge")(read_from_pool).compensate(lambda *_: read_from_pool() or 1 / 0)
    service.step("book")(read_from_pool)
    service.on("t", "e")(read_from_pool)
    handler = extend(service)[1]

    def step(action, phase="do"):
        handler.holdfastStep(IDL.StepCall(action, "s", action, phase, 1, "1"), TOKEN)

    def fail():
        with pytest.raises(IDL.Failed):
            step("charge", "compensate")

    calls = [partial(step, "charge"), fail, partial(step, "book")]
    calls.append(partial(handler.holdfastEvent, IDL.Event("1", "t", '{"type":"e","data":1}', "{}"), TOKEN))
    if is_django:
        calls.append(partial(service.run_step, "charge", StepCall("s", "charge", "do", 1)))
        calls.append(partial(service.handle_event, Event("t", "e", 1, "2", "k")))

    def is_released_after(call):
        try:
            call()
            return connections["pooled"].connection is None
        finally:
            connections.close_all()

    with ThreadPoolExecutor(1) as thread:
        assert list(thread.map(is_released_after, calls)) == [True] * len(calls)


@on("django-psycopg")
def test_a_step_does_not_close_a_django_connection_with_an_open_transaction(stack):
    service = holdfast_django.Service("test", token=TOKEN)
    service.external_step("charge")(lambda *_: None)
    with transaction.atomic("pooled"):
        transaction.set_autocommit(False, "psycopg")
        stack.insert(connections["pooled"], 1), stack.insert(connections["psycopg"], 2)
        service.run_step("charge", StepCall("s", "charge", "do", 1))
        transaction.commit("psycopg")
        transaction.set_autocommit(True, "psycopg")
    connections.close_all()
    assert stack.counts("item") == [2]


SERVICE = f"""
import sys
from holdfast_client import Service
from holdfast_client.thrift import extend
from thriftpy2.rpc import make_server
service = Service("payments", None, token={TOKEN!r})
service.external_step("charge")(lambda *_: "paid")
make_server(*extend(service), "127.0.0.1", int(sys.argv[1])).serve()
"""


@contextmanager
def running(port, *command, **options):
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, **options) as process:
        try:
            until(lambda: process.poll() is not None or is_listening(port))
            assert process.poll() is None
            yield port
        finally:
            process.kill()


def running_service():
    port = free_port()
    return running(port, sys.executable, "-c", SERVICE, str(port))


def charge(port):
    with client_context(IDL.Participant, "127.0.0.1", port, socket_timeout=60_000) as client:
        return json.loads(
            client.holdfastStep(IDL.StepCall("charge", "s", "a", "do", 1, "1"), TOKEN).resultJson
        )


@pytest.mark.parametrize(
    "fields",
    [
        bytes([12, 0, 99]) * 500_000,
        bytes([15, 0, 99, 15]) + struct.pack(">i", 20) + struct.pack(">bi", 1, 2**31 - 1) * 20,
    ],
    ids=["structs in structs", "huge lists of nothing"],
)
def test_survives_a_malicious_unauthenticated_request(fields):
    request = struct.pack(">Ii12si", 0x80010001, 12, b"holdfastStep", 1) + fields
    with running_service() as port, socket.create_connection(("127.0.0.1", port), timeout=60) as stranger:
        with suppress(ConnectionError):
            stranger.sendall(request)
            stranger.recv(1)
        assert charge(port) == "paid"


@pytest.mark.parametrize("file", ["clients/python/pyproject.toml", "examples/thriftpy/requirements.txt"])
def test_excludes_thriftpy_versions_that_a_malicious_request_can_crash(file):
    [wanted] = re.findall(r"thriftpy2([<>=~][^\s\"]*)", (ROOT / file).read_text())
    assert list(SpecifierSet(wanted).filter(["0.5.3", "0.7.0", "0.7.1", "0.7.2", "0.7.3"])) == ["0.7.3"]
