"""The structs and exceptions of a team's IDL."""

import asyncio
import random
import sqlite3
import struct
import subprocess
import threading
import typing
from contextlib import closing
from functools import partial
from pathlib import Path

import psycopg
import pytest
import thriftpy2
from serving import Served
from support import CLI, free_port, is_listening, on, raises, serve_thrift, until
from thriftpy2.rpc import make_aio_server, make_server
from thriftpy2.thrift import TType
from thriftpy2.transport import TTransportException
from thriftpy2.utils import deserialize, serialize

from holdfast_client import (
    UNAUTHENTICATED,
    Event,
    Service,
    Step,
    StepCall,
    WorkFailedError,
    WorkPendingError,
    aio,
    handle,
    once,
    publish,
)
from holdfast_client.testing import published
from holdfast_client.thrift import extend, from_json, to_json

if typing.TYPE_CHECKING:
    from sqlite3 import Connection

idl = thriftpy2.load(str(Path(__file__).with_name("every_type.thrift")), module_name="every_type_thrift")
CALL = StepCall("s", "a", "do", 1)
UNDO = StepCall("s", "a", "compensate", 1)
ORDER = idl.Order("o-1", 2**60, ["b", "a"])
CUSTOMER = "Ada Lovelace"
BITS = {TType.BYTE: 8, TType.I16: 16, TType.I32: 32, TType.I64: 64}
TEXTS = ["", "a", "1", "$holdfast", "base64", "NaN", "é😀", 'a\0"\\', b"\xff\xfe"]


def draw(rng, spec, depth=0):
    kind, inner = spec if isinstance(spec, tuple) else (spec, None)
    size = range(rng.randrange(3) if depth < 4 else 0)
    if kind == TType.STRUCT:
        fields = [(f[1], (f[0], f[2]) if len(f) == 4 else f[0]) for f in inner.thrift_spec.values()]
        chosen = rng.sample(fields, 1) if inner is idl.Choice else [f for f in fields if rng.random() < 0.7]
        return inner(**{name: draw(rng, one, depth + 1) for name, one in chosen})
    if kind == TType.MAP:
        return {draw(rng, inner[0], depth + 1): draw(rng, inner[1], depth + 1) for _ in size}
    if kind in (TType.LIST, TType.SET):
        items = [draw(rng, inner, depth + 1) for _ in size]
        return items if kind == TType.LIST else list(dict.fromkeys(items))
    if kind in BITS and inner is None:
        edge = 2 ** (BITS[kind] - 1)
        return rng.choice([0, edge - 1, -edge, rng.randrange(-edge, edge), min(edge - 1, 2**53 + 1)])
    return rng.choice(
        {
            TType.I32: [1, 2, 7, 99],
            TType.BOOL: [False, True],
            TType.DOUBLE: [10.0, 1e20, 5e-324, float("-inf"), rng.random(), -1.7e308],
            TType.STRING: TEXTS,
            TType.BINARY: [b"", b"text", rng.randbytes(5)],
        }[kind]
    )


def serve_async(extended):
    def serve():
        asyncio.set_event_loop(loop := asyncio.new_event_loop())
        make_aio_server(*extended, "127.0.0.1", port, client_timeout=None, loop=loop).serve()

    port = free_port()
    threading.Thread(target=serve, daemon=True).start()
    until(partial(is_listening, port))
    return port


def served(tmp_path, port, **options):
    return closing(
        Served(
            tmp_path,
            services={"shop": {"url": f"thrift://127.0.0.1:{port}", **options.pop("shop", {})}},
            **options,
        )
    )


@on("plain-psycopg2")
@pytest.mark.parametrize("is_async", [False, True], ids=["threads", "asyncio"])
def test_random_values_of_every_type_survive_a_step_its_compensation_and_an_event(stack, tmp_path, is_async):
    rng, seen = random.Random(187 + is_async), {}
    values = [draw(rng, (TType.STRUCT, idl.Everything)) for _ in range(25)]
    assert [deserialize(idl.Everything(), serialize(value)) for value in values] == values

    if is_async:
        service = aio.Service(
            "shop", partial(psycopg.AsyncConnection.connect, stack.place), token=UNAUTHENTICATED
        )

        @service.step("echo")
        async def echo(db, value: idl.Everything, context) -> idl.Everything:
            await aio.publish(db, "values", "seen", value, key=context.saga.partition("~")[0])
            return value
    else:
        service = Service("shop", stack.connect, token=UNAUTHENTICATED)

        @service.step("echo")
        def echo(db, value: idl.Everything, context) -> idl.Everything:
            publish(db, "values", "seen", value, key=context.saga.partition("~")[0])
            return value

    @echo.compensate
    def undo(db, value, context):
        seen[context.saga.partition("~")[0], "compensated"] = [value, context.forward]

    @service.step("refuse")
    def refuse(*_):
        raise idl.OutOfStock()

    @service.on("values", "seen")
    def receive(db, event: Event[idl.Everything]):
        seen[event.key, "event"] = event.data

    port = serve_async(extend(service)) if is_async else serve_thrift(make_server, extend(service))
    options = {"store": stack.place, "shop": {"topics": ["values"]}}
    with served(tmp_path, port, **options) as server, server.client() as client:
        for n, value in enumerate(values):
            client.submit([Step("shop", "echo", value), Step("shop", "refuse")], id=f"{is_async}-{n}")
        [result] = client.run(
            [Step("shop", "echo", values[0])], id=f"{is_async}-kept", wait_timeout_ms=100_000
        )
        assert from_json(idl.Everything, result) == values[0]
        until(lambda: len(seen) == 2 * len(values) + 1)
    for n, value in enumerate(values):
        assert [*seen[f"{is_async}-{n}", "compensated"], seen[f"{is_async}-{n}", "event"]] == [value] * 3


def test_the_stored_form_is_plain_json():
    value = idl.Everything(
        large=2**53, medium=1, data=b"\0", color=idl.Color.BLUE, tags={"b", "a"}, with_default=None,
        by_number={5: b"a"}, by_flag={True: float("nan")},
    )  # fmt: skip
    assert to_json(value) == {
        "medium": 1, "large": "9007199254740992", "data": "AA==", "color": 7, "tags": ["a", "b"],
        "by_number": {"5": "YQ=="}, "by_flag": [[True, "NaN"]], "with_default": None,
    }  # fmt: skip
    assert from_json(idl.Everything, {"color": "BLUE", "fraction": 1}) == idl.Everything(
        color=7, fraction=1.0
    )
    zero = from_json(idl.Everything, to_json(idl.Everything(fraction=-0.0))).fraction
    assert struct.pack("d", zero) == struct.pack("d", -0.0)


def test_an_error_names_the_field_but_not_its_value():
    cyclic = idl.Everything(children=[])
    cyclic.children.append(cyclic)
    for value, message in [
        (
            {"a": idl.Everything(points=[idl.Point(1, "secret")])},
            r"\$\.a\.points\[0\]\.y: must be an integer",
        ),
        (idl.Everything(tiny=128), r"\$\.tiny: does not fit an i8"),
        (idl.Everything(tags="secret"), r"\$\.tags: must be a list"),
        (cyclic, "contains itself"),
    ]:
        with raises("PAYLOAD_INVALID", message) as caught:
            to_json(value)
        assert "secret" not in str(caught.value)
    for value, message in [({"data": "a secret"}, "data: must be base64"), ([], "fields of Everything")]:
        with raises("PAYLOAD_INVALID", message):
            from_json(idl.Everything, value)


@on("plain-sqlite3", "plain-psycopg")
def test_once_returns_the_same_struct_even_after_the_idl_has_gained_a_field(stack):
    def reserve() -> idl.Reservation | None:
        stack.insert(db, 1)
        return idl.Reservation(2**62, b"\xff")

    newer = idl.NewerOrder("o-1", 2**60, {"a", "b"})
    with stack.transaction() as db:
        first = once(db, "k", reserve, scope="ada", input=ORDER)
        again = once(db, "k", lambda: None, scope="ada", input=newer, returns=idl.Reservation)
        with raises("IDEMPOTENCY_KEY_REUSED"):
            once(db, "k", reserve, scope="ada", input=idl.Order("o-2"))
        with raises("PAYLOAD_INVALID", "returns="):
            once(db, "undeclared", lambda: [stack.insert(db, 2), ORDER], scope="ada")
    assert [first, again, stack.counts("item")] == [idl.Reservation(2**62, b"\xff")] * 2 + [[1]]
    assert from_json(idl.Order, to_json(newer)) == idl.Order("o-1", 2**60, ["a", "b"])
    assert from_json(idl.NewerOrder, to_json(ORDER)).color == idl.Color.RED


type Orders = list[idl.Order]


@on("plain-sqlite3")
def test_reads_quoted_and_nested_annotations_and_ignores_the_others(stack):
    def quoted(db: Connection, orders: "dict[str, idl.Order]", context) -> "idl.Order":  # noqa: UP037
        return orders["a"]

    def aliased(db: Connection, orders: Orders, context) -> typing.Annotated[Orders, "all"]:
        return orders

    def plain(db: Connection, order: dict[str, int], context) -> Connection:
        return order

    service = Service("test", stack.connect, token=UNAUTHENTICATED)
    for work, input, result in [
        (quoted, {"a": ORDER}, ORDER),
        (aliased, [ORDER], [ORDER]),
        (plain, "a", "a"),
    ]:
        service.step(work.__name__)(work)
        assert (
            service.run_step(work.__name__, StepCall(work.__name__, "a", "do", 1), to_json(input)).result
            == result
        )


@on("plain-sqlite3")
def test_handle_reads_the_type_and_rejects_other_data_for_good(stack):
    received = []

    def receive(event: Event[idl.Order]):
        received.append(event.data)

    with stack.transaction() as db:
        publish(db, "t", "e", ORDER, key="k")
        handle(db, published(db)[0], receive, consumer="c")
        with raises("MESSAGE_INVALID", "units"):
            handle(db, Event("t", "e", {"units": "many"}, "2"), receive, consumer="c")
    assert received == [ORDER]


@on("plain-sqlite3")
def test_a_compensated_step_must_declare_the_struct_that_it_returns(stack):
    service = stack.service(do=lambda db, *_: stack.insert(db, 1) or ORDER, compensate=lambda *_: None)
    with raises("PAYLOAD_INVALID", "annotate the step's return type"):
        service.run_step("a", CALL)
    assert stack.counts("item") == [0]


@on("plain-sqlite3")
def test_only_an_exception_of_the_idl_in_a_step_itself_is_a_refusal(stack):
    wrapped = idl.OutOfStock()
    wrapped.__cause__ = sqlite3.OperationalError("database is locked")

    def fail(error, *_):
        raise error

    for error in (TTransportException(), wrapped):
        with pytest.raises(type(error)):
            stack.service(do=partial(fail, error)).run_step("a", CALL)
    service = stack.service(do=lambda *_: None, compensate=partial(fail, idl.OutOfStock()))
    service.external_step("external")(partial(fail, idl.OutOfStock()))
    service.run_step("a", CALL)
    for action, call in [("a", UNDO), ("external", CALL)]:
        with pytest.raises(idl.OutOfStock):
            service.run_step(action, call)
    with raises("CONFIG_INVALID"):
        service.retry_on(ValueError)


@pytest.fixture
def shop(stack, tmp_path):
    service, calls = Service("shop", stack.connect, token=UNAUTHENTICATED), []
    service.retry_on(idl.Busy)

    @service.step("reserve")
    def reserve(db, order: idl.Order, context) -> idl.Reservation:
        calls.append(order.id)
        stack.insert(db, 1)
        if order.id == "short":
            raise idl.OutOfStock(CUSTOMER, 2**60)
        if order.id == "busy":
            raise idl.Busy(CUSTOMER)
        return idl.Reservation(code=object())

    charge = service.external_step("charge")(lambda *_: calls.append("charge") or {"at": object()})
    charge.compensate(lambda *_: calls.append("void") or object())
    port = serve_thrift(make_server, extend(service))
    with served(tmp_path, port, store=stack.place) as server, server.client() as client:

        def failure_of(id, action, input=None):
            with pytest.raises(WorkFailedError) as caught:
                steps = [Step("shop", action, input, retry={"max_attempts": 2})]
                client.run(steps, id=id, wait_timeout_ms=100_000)
            return caught.value

        yield server, client, calls, failure_of
    assert stack.counts("item") == [0]


@on("plain-psycopg2")
def test_the_caller_gets_a_declared_exception_whose_fields_are_erased_and_never_logged(stack, shop, caplog):
    server, _, calls, failure_of = shop
    refused = failure_of("short", "reserve", idl.Order("short"))
    assert refused.reason == "OutOfStock"
    assert vars(from_json(idl.OutOfStock, refused.details)) == {"customer": CUSTOMER, "missing": 2**60}
    busy = failure_of("busy", "reserve", idl.Order("busy"))
    assert (busy.reason, "Busy" in busy.message, calls) == (None, True, ["short", "busy", "busy"])
    # The studio shows only the messages of errors, which `redact` would have to search for the fields.
    assert "Lovelace" not in refused.message + busy.message + caplog.text + server.log.read_text()

    def copies():
        tables = stack.sql("select tablename from pg_tables where schemaname = 'holdfast'")
        return [t for (t,) in tables if stack.sql(f"select 1 from {t} as t where t::text like '%Lovelace%'")]

    assert "holdfast_idempotency_record" in copies()
    subprocess.run([*CLI, "erase", "--work-id", "short", "--store", stack.place], check=True)
    assert copies() == []


@on("plain-psycopg2")
def test_a_wrong_input_or_result_and_a_misspelled_step_reach_the_caller(shop):
    _, client, calls, failure_of = shop
    assert "$.units: must be an integer" in failure_of("input", "reserve", {"units": "many"}).message
    assert "$.code: must be a string or bytes" in failure_of("result", "reserve", idl.Order("result")).message
    assert "$.at: an instance of object" in failure_of("external", "charge").message
    assert calls == ["result", "charge", "void"]
    for step, names in [
        (Step("shop", "reserv"), "it has: reserve, charge"),
        (Step("shpo", "a"), "it has: shop"),
    ]:
        client.submit([step], id=step.service)
        until(lambda step=step: client.read_work(step.service).message)
        with pytest.raises(WorkPendingError, match=names):
            client.result(step.service, wait_timeout_ms=0)
        client.cancel(step.service)


@on("plain-sqlite3")
def test_a_misspelled_step_has_nothing_to_compensate(stack):
    assert stack.service(do=lambda *_: None).run_step("misspelled", UNDO).kind == "nothing"
