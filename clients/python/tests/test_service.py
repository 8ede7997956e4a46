"""A `Service` on ThriftPy's own servers, and while its database is unavailable."""

import asyncio
import io
import json
import threading
from contextlib import nullcontext, suppress
from functools import partial
from types import SimpleNamespace
from typing import get_args

import psycopg
import psycopg_pool
import pytest
import sqlalchemy
import thriftpy2
from django.db import connections, transaction
from support import TOKEN, free_port, is_listening, on, raises, serve_thrift, until
from thriftpy2.rpc import client_context, make_aio_server, make_server
from thriftpy2.transport import TBufferedTransportFactory, TFramedTransportFactory

from holdfast_client import (
    UNAUTHENTICATED,
    Event,
    HoldfastError,
    InvalidArgumentError,
    Service,
    StepCall,
    StepContext,
    StepPhase,
    StepRefusedError,
    UnavailableError,
    VersionConflictError,
    aio,
    check_fence,
    once,
    publish,
)
from holdfast_client import django as holdfast_django
from holdfast_client._wire import IDL
from holdfast_client.thrift import extend

CATALOG = thriftpy2.load_fp(io.StringIO("service Catalog { i32 twice(1: i32 n) }"), "own_thrift").Catalog
CALL = IDL.StepCall("a", "s", "a", "do", 1, "1")


def call(service, saga="s"):
    return extend(service)[1].holdfastStep(IDL.StepCall("a", saga, "a", "do", 1, "1"))


def with_step(service, work=lambda *_: "paid"):
    service.step("a")(work)
    return service


@on("plain-sqlite3")
@pytest.mark.parametrize("transport", [TBufferedTransportFactory(), TFramedTransportFactory()])
def test_serves_steps_and_the_applications_thrift_methods_on_one_port(stack, transport):
    class Catalog:
        def twice(self, n):
            return 2 * n

    service = with_step(Service("test", stack.connect, token=TOKEN))
    port = serve_thrift(make_server, extend(service, CATALOG, Catalog()), trans_factory=transport)
    connect = partial(
        client_context, host="127.0.0.1", port=port, trans_factory=transport, socket_timeout=60_000
    )
    with connect(CATALOG) as old_client:
        assert old_client.twice(2) == 4
    with connect(IDL.Participant) as client:
        with pytest.raises(IDL.Unauthorized):
            client.holdfastStep(CALL)
        with pytest.raises(IDL.Unauthorized):
            client.holdfastEvent(IDL.Event("1", "t", "{}", "{}"), "wrong")
        for invalid in (None, IDL.StepCall(), IDL.StepCall("a", "s", "a", "do", -1, "1")):
            with pytest.raises(IDL.Invalid):
                client.holdfastStep(invalid, TOKEN)
        with pytest.raises(IDL.Unavailable):  # an event of a topic without handlers must wait
            client.holdfastEvent(IDL.Event("1", "t", '{"type":"e","data":1}', "{}"), TOKEN)
        assert client.holdfastStep(CALL, TOKEN).resultJson == '"paid"'
    assert CATALOG.thrift_services == ["twice"]


@on("plain-psycopg2")
def test_serves_an_async_service_on_the_asyncio_server(stack):
    async def work(db, input, _):
        await db.execute("insert into item (id) values (%s)", [input])

    service = with_step(
        aio.Service("test", partial(psycopg.AsyncConnection.connect, stack.place), token=UNAUTHENTICATED),
        work,
    )
    port = free_port()

    def serve():
        asyncio.set_event_loop(loop := asyncio.new_event_loop())
        make_aio_server(*extend(service), "127.0.0.1", port, loop=loop).init_server()
        loop.run_forever()

    threading.Thread(target=serve, daemon=True).start()
    until(lambda: is_listening(port))
    with client_context(IDL.Participant, "127.0.0.1", port, socket_timeout=60_000) as client:
        assert [client.holdfastStep(CALL).repeated for _ in range(2)] == [False, True]
    assert stack.counts("item") == [1]


@on("plain-sqlite3")
def test_checks_the_token_over_http_and_serves_a_synchronous_service_over_asgi(stack):
    service = with_step(Service("test", stack.connect, token=TOKEN))

    async def post(token):
        sent = []
        names = {"saga": "s", "step": "a", "phase": "do", "epoch": "1"}
        headers = {f"holdfast-{k}": v for k, v in names.items()}
        headers.update({"authorization": token, "content-type": "application/json"})
        scope = {"type": "http", "method": "POST", "path": "/holdfast/steps/a"}
        scope["headers"] = [(k.encode(), v.encode()) for k, v in headers.items()]
        receive = partial(asyncio.sleep, 0, {"type": "http.request", "body": b"1"})
        await service.asgi(scope, receive, lambda message: asyncio.sleep(0, sent.append(message)))
        return sent[0]["status"], json.loads(sent[1]["body"]).get("result")

    answers = [asyncio.run(post(token)) for token in ("", "Bearer é", f"Bearer {TOKEN}")]
    assert answers == [(401, None), (401, None), (200, "paid")]


def test_any_failure_to_obtain_a_connection_means_retry_later():
    def fail():
        raise LookupError("a pool of another library")

    url = f"postgresql://127.0.0.1:{free_port()}/away"
    engine = sqlalchemy.create_engine(url.replace("postgresql", "postgresql+psycopg"))
    with psycopg_pool.ConnectionPool(url, timeout=0.1, open=True) as pool:
        for connect in (
            fail,
            pool.connection,
            partial(psycopg.connect, url),
            sqlalchemy.orm.sessionmaker(engine),
        ):
            with pytest.raises(IDL.Unavailable):
                call(with_step(Service("test", connect, token=UNAUTHENTICATED)))


def test_an_invalid_connection_object_is_a_failure_rather_than_an_outage():
    for connect in (nullcontext, object):
        with pytest.raises(IDL.Failed):
            call(with_step(Service("test", connect, token=UNAUTHENTICATED)))


@on("plain-psycopg2")
@pytest.mark.parametrize("kind", ["psycopg", "sqlalchemy", "django"])
def test_returns_connections_to_their_pool_and_replaces_dead_ones(stack, kind):
    url = sqlalchemy.make_url(stack.place).set(drivername="postgresql+psycopg")
    engine = sqlalchemy.create_engine(url, pool_size=2, max_overflow=0, pool_timeout=5)
    with psycopg_pool.ConnectionPool(stack.place, min_size=2, timeout=5, open=True) as pool:
        pool.wait()
        service = {
            "psycopg": Service("test", pool.connection, token=UNAUTHENTICATED),
            "sqlalchemy": Service("test", sqlalchemy.orm.sessionmaker(engine), token=UNAUTHENTICATED),
            "django": holdfast_django.Service("test", token=UNAUTHENTICATED, using="pooled"),
        }[kind]
        port = serve_thrift(make_server, extend(with_step(service)))
        for n in range(6):
            if n == 4:
                others = "datname = current_database() and pid <> pg_backend_pid()"
                stack.sql(f"select pg_terminate_backend(pid) from pg_stat_activity where {others}")
            # Each client gets a new thread in the server.
            with client_context(IDL.Participant, "127.0.0.1", port, socket_timeout=60_000) as client:
                assert (
                    client.holdfastStep(IDL.StepCall("a", f"o{n}", "a", "do", 1, "1")).resultJson == '"paid"'
                )
    engine.dispose()
    connections.close_all()


@on("psycopg")
@pytest.mark.parametrize(
    ("at_commit", "answer"),
    [
        ("raise foreign_key_violation", "Failed"),
        ("perform pg_terminate_backend(pg_backend_pid()), pg_sleep(60)", "Unavailable"),
    ],
)
def test_a_failed_commit_is_reported_as_an_outage_only_if_the_error_is_temporary(stack, at_commit, answer):
    stack.sql(
        "create or replace function at_commit() returns trigger language plpgsql as"
        f" 'begin {at_commit}; return null; end';"
        "create constraint trigger at_commit after insert on item initially deferred"
        " for each row execute function at_commit()"
    )
    with pytest.raises(getattr(IDL, answer)):
        call(stack.service(do=lambda db, id, _: stack.insert(db, id)))
    assert stack.counts("item", "holdfast_idempotency_record") == [0, 0]


@on("psycopg")
def test_fails_a_handler_that_loses_its_connection_three_times_in_a_row(stack):
    def work(db, *_):
        stack.insert(db, "(select 1 from pg_terminate_backend(pg_backend_pid()), pg_sleep(60))")

    service = stack.service(do=work)
    for answer in (IDL.Unavailable, IDL.Unavailable, IDL.Failed):
        with pytest.raises(answer) as caught:
            call(service)
    assert caught.value.code == "STEP_FAILED"


@on("plain-sqlite3", "session-sqlite3")
def test_a_retry_does_not_report_success_after_a_handler_has_committed_by_itself(stack):
    for _ in range(2):
        with pytest.raises(IDL.Failed) as caught:
            call(stack.service(do=lambda db, *_: stack.execute(db, "commit")))
        assert caught.value.code == "TRANSACTION_ENDED"


@on("plain-psycopg2")
@pytest.mark.parametrize("is_wrapped", [False, True])
@pytest.mark.parametrize("phase", ["do", "compensate"])
@pytest.mark.parametrize("inner", ["refused", "stale", "missing", "unreadable", "invalid"])
def test_an_error_from_a_nested_holdfast_call_leaves_the_steps_outcome_unknown(
    stack, inner, phase, is_wrapped
):
    def refuse(*_):
        raise StepRefusedError("no")

    other = with_step(Service("other", stack.connect, token=UNAUTHENTICATED), refuse)
    with raises("STEP_REFUSED"):
        other.run_step("a", StepCall("s", "a", "do", 2))

    def work(db, _, context):
        if context.phase != phase:
            return
        try:
            {
                "refused": lambda: other.run_step("a", StepCall("new", "a", "do", 1)),
                "stale": lambda: other.run_step("a", StepCall("s", "a", "do", 1)),
                "missing": lambda: other.run_step("b", StepCall("s", "b", "do", 2)),
                "unreadable": lambda: Event.from_payload("{", topic="t", id="1"),
                "invalid": lambda: publish(db, "t", "e", {1}, key="k"),
            }[inner]()
        except HoldfastError as error:
            assert error.outcome == "not-applied"
            raise RuntimeError("the card is charged") if is_wrapped else error  # noqa: B904

    handler = extend(stack.service(do=work, compensate=work))[1]
    with pytest.raises(IDL.Failed):
        for sent in dict.fromkeys(["do", phase]):
            handler.holdfastStep(IDL.StepCall("a", "s", "a", sent, 1, "1"))


@on("django-psycopg")
def test_a_commit_hook_cannot_refuse_a_step_that_has_committed(stack):
    def refuse():
        raise StepRefusedError("no")

    def work(db, *_):
        stack.insert(db, 1)
        transaction.on_commit(refuse, using=db.alias)

    assert call(stack.service(do=work)).repeated
    assert stack.counts("item") == [1]


def test_a_step_has_the_idempotency_key_that_typescript_gives_it():
    keys = [StepContext("order-7~k", "1:é", phase, 1).idempotency_key for phase in get_args(StepPhase)]
    assert keys[0] == "ff0128d0-f02c-8d99-b831-adb8a167480f"
    assert len(set(keys)) == 4  # a step has either `do` or `try`


def test_rejects_definitions_that_cannot_work():
    async def work(*_): ...

    service = with_step(Service("test", nullcontext, token=UNAUTHENTICATED))
    for define in (
        partial(with_step, service),
        lambda: service.ignore("t"),
        lambda: (service.ignore("t", "e"), service.on("t", "e")(print)),
        lambda: Service("test", nullcontext, token=[]),
        lambda: Service("test", nullcontext, token=TOKEN + "\n"),
        lambda: service.step("b")(work),
        lambda: service.step("a/b")(print),
    ):
        with raises("CONFIG_INVALID"):
            define()
    service.tcc("half")(print)
    with pytest.raises(IDL.Unavailable):
        extend(service)[1].holdfastStep(IDL.StepCall("half", "s", "a", "try", 1, "1"))


@on("psycopg")
def test_limits_the_idle_time_of_its_own_transactions(stack):
    seconds = "extract(epoch from current_setting('idle_in_transaction_session_timeout')::interval)"
    service = stack.service(do=lambda db, *_: stack.insert(db, seconds))
    service.run_step("a", StepCall("s", "a", "do", 1))
    with stack.transaction() as db:
        stack.insert(db, seconds)
    assert stack.sql("select id from item order by id") == [(0,), (60,)]


@on("plain-psycopg2")
def test_keeps_the_sessions_idle_timeout_if_it_is_stricter(stack):
    connect = partial(psycopg.connect, stack.place, options="-c idle_in_transaction_session_timeout=9s")
    show = "show idle_in_transaction_session_timeout"
    service = with_step(
        Service("test", connect, token=UNAUTHENTICATED), lambda db, *_: db.execute(show).fetchone()[0]
    )
    assert service.run_step("a", StepCall("s", "a", "do", 1)).result == "9s"


def test_a_step_that_reuses_a_once_key_fails_instead_of_skipping_the_write(stack):
    def work(db, ids, context):
        for id in ids:
            once(db, str(id), partial(stack.insert, db, id), input=id)
        for id in ids:
            once(db, context.idempotency_key, partial(stack.insert, db, -id))

    service = stack.service(do=work)
    with raises("CONFIG_INVALID", "already used this key") as caught:
        service.run_step("a", StepCall("s", "a", "do", 1), [1, 2, 1])
    assert any("idempotency_key" in str(entry.statement) for entry in caught.traceback)
    assert stack.counts("item") == [0]
    service.run_step("a", StepCall("s", "a", "do", 1), [1])
    assert stack.counts("item") == [2]


def test_a_loop_cannot_publish_different_events_under_one_id(stack):
    def publish_all(db, numbers, *_):
        for n in numbers:
            publish(db, "t", "e", n, key="k", id="same")

    with raises("CONFIG_INVALID", "its own id"):
        stack.service(do=publish_all).run_step("a", StepCall("s", "a", "do", 1), [1, 2])
    if stack.driver != "sqlite3":
        with raises("CONFIG_INVALID", "its own id"), stack.transaction() as db:
            publish_all(db, [1, 2])
    assert stack.counts("holdfast_outbox") == [0]
    for numbers in ([1, 1], [2]):
        with stack.transaction() as db:
            publish_all(db, numbers)


@on("psycopg")
def test_a_stale_lock_holder_cannot_commit_by_catching_the_fence_error(stack):
    for token in (2, 1):
        with suppress(Exception), stack.transaction() as db:
            stack.insert(db, token)
            with suppress(HoldfastError):
                check_fence(db, SimpleNamespace(name="r", token=token, holder="h"))
    assert stack.sql("select id from item") == [(2,)]


@pytest.mark.parametrize("kind", [Service, aio.Service])
def test_an_external_step_needs_no_database_and_its_compensation_gets_its_key(kind):
    def run(phase):
        outcome = service.run_step("charge", StepCall("s", "a", phase, 1), "visa")
        return (asyncio.run(outcome) if kind is aio.Service else outcome).result

    service = kind("payments", None, token=UNAUTHENTICATED)
    charge = service.external_step("charge")(lambda card, context: [card, context.idempotency_key])
    with raises("HANDLER_MISSING"):
        run("compensate")
    charge.compensate(lambda _, context: [context.idempotency_key, context.step_idempotency_key])
    own_key, step_key = run("compensate")
    assert run("do") == run("do") == ["visa", step_key] and own_key != step_key
    for decorate in (lambda: service.step("a"), lambda: service.tcc("a"), lambda: service.on("t", "e")):
        with raises("CONFIG_INVALID", "connect"):
            decorate()(print)


@pytest.mark.parametrize(
    ("error", "answer"),
    [
        (StepRefusedError("declined"), IDL.Refused),
        (ConnectionError(), IDL.Failed),
        (UnavailableError("the provider is down"), IDL.Unavailable),
        (InvalidArgumentError("after the charge", code="STEP_INVALID"), IDL.Failed),
    ],
)
def test_an_external_step_is_reported_as_not_applied_only_if_its_own_code_refuses(error, answer):
    def charge(*_):
        raise error

    inner, outer = (
        Service("inner", None, token=UNAUTHENTICATED),
        Service("outer", None, token=UNAUTHENTICATED),
    )
    inner.external_step("a")(charge)
    outer.external_step("a")(lambda *_: inner.run_step("a", StepCall("s", "a", "do", 1)))
    with pytest.raises(answer):
        call(inner)
    with pytest.raises(IDL.Failed if answer is IDL.Refused else answer):
        call(outer)


@on("plain-sqlite3")
def test_each_run_gets_a_fresh_copy_of_its_input(stack):
    service = Service("test", stack.connect, token=TOKEN)
    seen = []

    def take(*values):
        seen.append(values)
        if len(seen) % 2 == 1:
            raise VersionConflictError("another request has changed the stock")

    @service.step("create")
    def create(db, order, context):
        take(order["lines"].pop())
        return ["first", "last"]

    @create.compensate
    def undo(db, order, context):
        take(order["lines"].pop(), context.forward.pop())

    @service.on("orders", "placed")
    def placed(db, event):
        take(event.data["lines"].pop(), event.headers.pop("tenant", None))

    for phase in ("do", "compensate"):
        service.run_step("create", StepCall("s", "create", phase, 1), {"lines": ["soup", "tea"]})
    service.handle_event(Event("orders", "placed", {"lines": ["soup", "tea"]}, "1", headers={"tenant": "a"}))
    assert seen[0::2] == seen[1::2] == [("tea",), ("tea", "last"), ("tea", "a")]


@on("plain-sqlite3", "plain-psycopg")
def test_warns_once_about_a_compensation_without_a_record_but_not_after_a_refusal(stack, caplog):
    def decline(*_):
        raise StepRefusedError("declined")

    service = stack.service(do=decline, compensate=lambda db, *_: stack.insert(db, 1))
    with pytest.raises(IDL.Refused):
        call(service, "refused-order")
    for saga in ("refused-order", "unknown-order", "unknown-order"):
        extend(service)[1].holdfastStep(IDL.StepCall("a", saga, "a", "compensate", 1, "1"))
    [warning] = caplog.messages
    assert "no record" in warning and "unknown-order" in warning
    assert stack.counts("item") == [0]
