"""A value that is not of its declared struct fails before anything commits."""

from pathlib import Path
from typing import Any

import pytest
import thriftpy2
from conftest import Stack
from support import on, raises

from holdfast_client import UNAUTHENTICATED, Event, Service, StepCall, handle, once
from holdfast_client.thrift import from_json, to_json

FILE = Path(__file__).with_name("every_type.thrift")
idl = thriftpy2.load(str(FILE), module_name="every_type_thrift")
again = thriftpy2.load(str(FILE), module_name="every_type_again_thrift")
CALL = StepCall("s", "a", "do", 1)
ORDER = idl.Order("o-1", 2)


@on("plain-sqlite3")
def test_a_result_of_another_class_is_not_stored_even_if_they_share_a_field(stack: Stack) -> None:
    def reserve(db: Any, *_: object) -> idl.Receipt:
        stack.insert(db, 1)
        return ORDER

    with raises("PAYLOAD_INVALID", "must be Receipt, not Order"):
        stack.service(do=reserve).run_step("a", CALL)
    for returns, result in [(idl.Receipt, ORDER), (dict[str, list[idl.Receipt]], {"a": [ORDER]})]:
        with stack.transaction() as db, raises("PAYLOAD_INVALID", "must be Receipt, not Order"):
            once(db, "k", lambda result=result: stack.insert(db, 2) or result, scope="ada", returns=returns)
    assert stack.counts("item") == [0]


def test_a_field_must_have_its_own_class_a_subclass_or_that_of_another_load() -> None:
    class Corner(idl.Point):
        pass

    with raises("PAYLOAD_INVALID", r"\$\.points\[0\]: must be Point, not Order"):
        to_json(idl.Everything(points=[ORDER]))
    assert to_json(idl.Everything(points=[Corner(1), again.Point(2)]))["points"] == [{"x": 1}, {"x": 2}]


@on("plain-sqlite3")
def test_a_step_does_not_run_if_its_compensation_could_not_read_the_input(stack: Stack) -> None:
    def typed(db: Any, order: idl.Order, context: object) -> None:
        stack.insert(db, 1)

    def wrong(db: Any, receipt: idl.Receipt, context: object) -> None: ...
    def right(db: Any, order: again.Order | None, context: object) -> None: ...

    with raises("PAYLOAD_INVALID", "another type"):
        stack.service(do=typed, compensate=wrong).run_step("a", CALL, to_json(ORDER))
    with raises("PAYLOAD_INVALID", "none of the fields of Order"):
        stack.service(do=lambda db, *_: stack.insert(db, 1), compensate=right).run_step("a", CALL, {"x": 1})
    assert stack.counts("item") == [0]
    assert stack.service(do=typed, compensate=right).run_step("a", CALL, to_json(ORDER)).kind == "done"


@on("plain-sqlite3")
def test_a_receiver_rejects_a_foreign_struct_and_a_missing_required_field(stack: Stack) -> None:
    def step(db: Any, receipt: idl.Receipt, context: object) -> None:
        stack.insert(db, 1)

    def receive(event: Event[list[idl.Order]]) -> None:
        stack.insert(db, 2)

    with raises("PAYLOAD_INVALID", r"\$\.id: is required"):
        stack.service(do=step).run_step("a", CALL, {"point": {}})
    with stack.transaction() as db, raises("MESSAGE_INVALID", "none of the fields of Order"):
        handle(db, Event("t", "e", to_json([idl.Point(1, 2)]), "1"), receive, consumer="c")
    assert stack.counts("item") == [0]


def test_an_empty_struct_and_the_fields_of_a_newer_idl_do_no_harm() -> None:
    assert from_json(idl.Order, {}) == idl.Order()
    newer = {"choice": to_json(idl.NewerChoice(flag=True)), "point": {"z": 1}, "added": 1}
    assert from_json(idl.Everything, newer) == idl.Everything(choice=idl.Choice(), point=idl.Point())


def test_keys_that_collapse_and_a_union_with_two_members_are_rejected() -> None:
    pairs = [[to_json(idl.NewerPoint(1, 2, z)), {"number": z}] for z in (1, 2)]
    with raises("PAYLOAD_INVALID", r"\$\.by_point: has keys that"):
        from_json(idl.Everything, {"by_point": pairs})
    with raises("PAYLOAD_INVALID", r"\$\.choice: is a union"):
        to_json(idl.Everything(choice=idl.Choice(word="a", number=1)))
    with raises("PAYLOAD_INVALID", "is a union"):
        from_json(idl.Choice, {"word": "a", "number": 1})


@on("plain-sqlite3")
def test_retry_on_knows_its_exception_from_another_load_of_the_idl(stack: Stack) -> None:
    def busy(*_: object) -> None:
        raise again.Busy()

    service = stack.service(do=busy)
    service.retry_on(idl.Busy)
    with pytest.raises(again.Busy):
        service.run_step("a", CALL)


@pytest.mark.parametrize(
    "hint", [idl.Order | idl.Point, tuple[idl.Order, ...], dict[int, idl.Order], list[set[idl.Order]]]
)
def test_an_annotation_whose_struct_would_be_ignored_is_rejected_at_registration(hint: Any) -> None:
    def takes(db: object, value: hint, context: object) -> None: ...
    def returns(db: object, value: object, context: object) -> hint: ...
    def receive(db: object, event: Event[hint]) -> None: ...
    def bare(db: object, event: idl.Order) -> None: ...

    service = Service("test", lambda: None, token=UNAUTHENTICATED)
    step, handler = service.step("a"), service.on("t", "e")
    for register, work in [(step, takes), (step, returns), (handler, receive), (handler, bare)]:
        with raises("CONFIG_INVALID", "annotation"):
            register(work)
