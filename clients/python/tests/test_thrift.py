"""Serves saga steps together with the methods of a ThriftPy service."""

import socket
import threading
from contextlib import contextmanager, nullcontext

import pytest
import thriftpy2
from support import on
from thriftpy2.rpc import client_context
from thriftpy2.thrift import TProcessor
from thriftpy2.transport import TFramedTransportFactory

from holdfast_client import HoldfastError, Participant
from holdfast_client.thrift import IDL_PATH, ParticipantHandler, Step, make_server

STEPS = ParticipantHandler(Participant(), nullcontext, {})


@pytest.fixture(scope="module")
def idl(tmp_path_factory):
    file = tmp_path_factory.mktemp("idl") / "shop.thrift"
    file.write_text("""include "holdfast.thrift"
        enum Size { S = 1 }
        struct Item { 1: Size size, 2: binary photo, 3: map<i32, list<Item>> parts, 4: set<Size> sizes }
        service Shop extends holdfast.Participant { Item echo(1: Item item) }""")
    return thriftpy2.load(str(file), include_dirs=[str(IDL_PATH.parent)])


class Shop:
    def echo(self, item):
        return item


@contextmanager
def served(idl, handler, **options):
    server = make_server(STEPS, port=0, service=idl.Shop, handler=handler, **options)
    thread = threading.Thread(target=server.serve)
    thread.start()
    try:
        yield server
    finally:
        server.stop()
        thread.join()


def client_of(idl, server):
    return client_context(
        idl.Shop, "127.0.0.1", server.port, trans_factory=TFramedTransportFactory(), socket_timeout=60_000
    )


def raw_socket(server):
    return socket.create_connection(("127.0.0.1", server.port), timeout=30)


def test_serves_steps_and_own_methods_on_one_port(idl):
    item = idl.Item(1, b"\xff", {1: [idl.Item(1)]}, [1])
    with served(idl, Shop()) as server, client_of(idl, server) as client:
        for call in (None, idl.holdfast.StepCall(), idl.holdfast.StepCall("a", "s", "a", "do", -1, "1")):
            with pytest.raises(idl.holdfast.Invalid):
                client.holdfastStep(call)
        assert client.echo(item) == item


def test_raises_the_exceptions_that_an_extending_service_declares(idl):
    steps = ParticipantHandler(Participant(), nullcontext, {}, idl=idl.holdfast)
    with pytest.raises(idl.holdfast.Invalid) as caught:
        steps.holdfastStep(None)
    assert TProcessor(idl.Shop, steps).handle_exception(caught.value, idl.Shop.holdfastStep_result())


@pytest.mark.parametrize("field", ["0f0063007fffffff", "0b0063fffffff9", "0b000100000000", "0c0063" * 100])
def test_closes_the_connection_after_a_malformed_field(idl, field):
    frame = b"\x80\x01\0\x01\0\0\0\x0choldfastStep\0\0\0\0" + bytes.fromhex(field + "00")
    with served(idl, Shop()) as server, raw_socket(server) as sock:
        sock.sendall(len(frame).to_bytes(4, "big") + frame)
        assert sock.recv(1) == b""


def test_evicts_an_idle_connection_at_the_limit(idl):
    with served(idl, Shop(), connections_max=1) as server, raw_socket(server) as silent:
        with client_of(idl, server) as client:
            assert client.echo(idl.Item(1)).size == 1
        assert silent.recv(1) == b""


def test_finishes_a_call_in_flight_after_stop(idl):
    class Stopping:
        def echo(self, item):
            server.stop()
            assert idle.recv(1) == b""
            return item

    with served(idl, Stopping()) as server, raw_socket(server) as idle, client_of(idl, server) as client:
        assert client.echo(idl.Item(1)).size == 1


@pytest.mark.parametrize("host", ["", "0.0.0.0", "127.example.com"])
def test_refuses_an_open_address_without_a_token(host):
    with pytest.raises(HoldfastError, match="needs a token"):
        make_server(STEPS, host=host, port=0, allow_plaintext=True)


@on("psycopg")
@pytest.mark.parametrize(
    ("at_commit", "answer"),
    [
        ("raise foreign_key_violation", "Failed"),
        ("raise raise_exception", "Failed"),
        ("perform pg_terminate_backend(pg_backend_pid()), pg_sleep(60)", "Unavailable"),
    ],
)
def test_a_failed_commit_is_unavailable_only_if_waiting_can_help(stack, idl, at_commit, answer):
    stack.sql(
        "create or replace function at_commit() returns trigger language plpgsql as"
        f" 'begin {at_commit}; return null; end';"
        "create constraint trigger at_commit after insert on item initially deferred"
        " for each row execute function at_commit()"
    )
    step = Step(do=lambda cursor, id, _: stack.insert(cursor, id))
    steps = ParticipantHandler(Participant(), stack.connect, {"a": step}, idl=idl.holdfast)
    with pytest.raises(getattr(idl.holdfast, answer)):
        steps.holdfastStep(idl.holdfast.StepCall("a", "s", "a", "do", 1, "1"))
    assert stack.counts("item", "holdfast_idempotency_record") == [0, 0]


@pytest.mark.parametrize("method", [b"holdfastStep", b"unknown"])
def test_limits_the_values_of_a_request_except_for_own_methods(idl, method):
    flags = bytes.fromhex("0f006302") + (5_000).to_bytes(4, "big") + bytes(5_000)
    frame = b"\x80\x01\0\x01" + len(method).to_bytes(4, "big") + method + bytes(4) + flags + b"\0"
    with served(idl, Shop()) as server, raw_socket(server) as sock, client_of(idl, server) as client:
        sock.sendall(len(frame).to_bytes(4, "big") + frame)
        assert sock.recv(1) == b""
        assert len(client.echo(idl.Item(sizes=[1] * 5_000)).sizes) == 5_000


def test_continues_after_a_thread_could_not_start(idl, monkeypatch):
    def fail(_):
        raise RuntimeError("can't start new thread")

    with served(idl, Shop()) as server:
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", fail)
            with raw_socket(server) as sock:
                assert sock.recv(1) == b""
        with client_of(idl, server) as client:
            assert client.echo(idl.Item(1)).size == 1
