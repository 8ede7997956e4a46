"""Puts a bug into every kind of callback, and checks that its author is led to the faulty line."""

import traceback

import pytest
from support import TOKEN, on

from holdfast_client import Service, StepRefusedError, once, start_work
from holdfast_client._wire import IDL
from holdfast_client.thrift import extend


def type_error(stack, db):
    return len(None)


def misspelled_query(stack, db):
    stack.execute(db, "select totl from item")


def frame_of(bug):
    return f'test_first_failures.py", line {bug.__code__.co_firstlineno + 1}, in {bug.__name__}'


def call(service, phase):
    extend(service)[1].holdfastStep(IDL.StepCall("charge", "order-7", "pay", phase, 1, "1"), TOKEN)


each_bug = pytest.mark.parametrize("bug", [type_error, misspelled_query])
each_layer = on("plain-sqlite3", "plain-psycopg2", "django-psycopg", "session-psycopg")


@each_bug
@each_layer
@pytest.mark.parametrize("phases", ["do", "do compensate", "try", "try confirm", "try cancel"])
def test_logs_the_line_of_a_bug_in_each_phase_of_a_step(stack, caplog, bug, phases):
    *earlier, faulty = phases.split()

    def work(db, _input, context):
        return bug(stack, db) if context.phase == faulty else None

    service = Service("test", stack.connect, token=TOKEN)
    if phases.startswith("do"):
        service.step("charge")(work).compensate(work)
    else:
        action = service.tcc("charge")(work)
        action.confirm(work)
        action.cancel(work)
    for phase in earlier:
        call(service, phase)
    with pytest.raises(IDL.Failed):
        call(service, faulty)
    assert frame_of(bug) in caplog.text
    assert "'pay'" in caplog.text


@each_bug
@each_layer
def test_logs_the_line_of_a_bug_in_an_event_handler(stack, caplog, bug):
    service = Service("test", stack.connect, token=TOKEN)
    service.on("orders", "placed")(lambda db, _event: bug(stack, db))
    with pytest.raises(IDL.Failed):
        extend(service)[1].holdfastEvent(IDL.Event("1", "orders", '{"type":"placed","data":1}', "{}"), TOKEN)
    assert frame_of(bug) in caplog.text


@each_bug
@each_layer
@pytest.mark.parametrize("place", ["once", "after a start"])
def test_raises_a_bug_to_the_caller_with_its_line(stack, bug, place):
    with pytest.raises(Exception, match=r"NoneType|totl") as caught, stack.transaction() as db:
        if place == "once":
            once(db, "key", lambda: bug(stack, db), scope="pay")
        else:
            start_work(db, "mail", 1)
            bug(stack, db)
    assert frame_of(bug) in "".join(traceback.format_exception(caught.value))


@on("plain-sqlite3")
def test_does_not_log_a_refusal(stack, caplog):
    def decline(*_):
        raise StepRefusedError("declined")

    service = Service("test", stack.connect, token=TOKEN)
    service.step("charge")(decline)
    with pytest.raises(IDL.Refused):
        call(service, "do")
    assert caplog.text == ""
