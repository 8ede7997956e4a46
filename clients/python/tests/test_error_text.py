"""The log of a service has the cause of a failure, but not the values of its statement."""

import builtins
import json
import logging
import time
from contextlib import suppress

import pytest
import sentry_sdk
import sqlalchemy
from sentry_sdk.integrations.logging import LoggingIntegration
from support import TOKEN, on

from holdfast_client import Service
from holdfast_client._wire import IDL
from holdfast_client.thrift import extend

# A traceback quotes its lines of code, so the secrets must not appear in them.
NUMBER, TEXT, PASSWORD = 987650123, "DE02120300000000202051", "hunter2"


def log_of(caplog, error):
    def charge(*_):
        raise error

    service = Service("payments", None, token=TOKEN)
    service.external_step("charge")(charge)
    caplog.clear()
    with suppress(IDL.Failed):
        extend(service)[1].holdfastStep(IDL.StepCall("charge", "order-7", "pay", "do", 1, "1"), TOKEN)
    return caplog.text


def refused_statement(places, value, driver="psycopg"):
    engine = sqlalchemy.create_engine(f"postgresql+{driver}:" + places[driver].split(":", 1)[1])
    with pytest.raises(sqlalchemy.exc.DBAPIError) as failure, engine.connect() as connection:
        connection.execute(sqlalchemy.text("create temporary table small (n integer check (n < 10))"))
        connection.execute(sqlalchemy.text("insert into small values (:n)"), {"n": value})
    engine.dispose()
    return failure.value


def group_of(*errors):
    kind = getattr(builtins, "ExceptionGroup", None) or __import__("exceptiongroup").ExceptionGroup
    return kind("quotes", list(errors))


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
@pytest.mark.parametrize(("value", "problem"), [(NUMBER, "check constraint"), (TEXT, "invalid input syntax")])
def test_error_text_omits_the_values_of_an_sql_statement(places, caplog, driver, value, problem):
    error = refused_statement(places, value, driver)
    assert str(value) in str(error)
    for wrapped in (
        error,
        RuntimeError(f"could not save: {error}"),
        RuntimeError(f"could not save: {error.orig!r}"),
        group_of(KeyError("rate"), group_of(error)),
    ):
        logged = log_of(caplog, wrapped)
        assert problem in logged and "test_error_text.py" in logged
        assert str(value) not in logged
    assert str(value) in str(error)


def test_redacts_the_password_in_a_url(caplog):
    logged = log_of(caplog, OSError(f"no answer from https://shop:{PASSWORD}@pay.example/?token={PASSWORD}"))
    assert "https://shop:***@pay.example/?token=***" in logged


def test_redacts_secrets_from_the_environment_and_in_headers(caplog, monkeypatch):
    monkeypatch.setenv("PARTNER_API_TOKEN", "made-up-4f9a1c7e2b8d6035")
    monkeypatch.setenv("POSTGRES_PASSWORD", "postgres")
    text = "postgres: --auth made-up-4f9a1c7e2b8d6035, Authorization: Basic YWRhOnNlY3JldA=="
    assert "postgres: --auth ***, Authorization: Basic ***" in log_of(caplog, OSError(text))
    assert "{'x-api-key': '***', 'key': 'a'}" in log_of(caplog, OSError({"x-api-key": "abc", "key": "a"}))


@pytest.mark.parametrize("name", ["key", "api-key", "accessKey", "X-Amz-Signature", "X-Amz-Security-Token"])
def test_redacts_an_api_key_in_a_url(caplog, name):
    logged = log_of(caplog, OSError(f"no answer from https://files.example/menu?page=2&{name}={PASSWORD}"))
    assert f"page=2&{name}=***" in logged and PASSWORD not in logged


@pytest.mark.parametrize(
    "sentence",
    [
        "the payment failed\nDETAIL: the card has expired",
        "the import failed\nLINE 3: the date is missing",
        'quantity out of range: "12" - choose "1" to "9"',
    ],
)
def test_does_not_redact_ordinary_sentences(caplog, sentence):
    assert sentence in log_of(caplog, ValueError(sentence))


@pytest.mark.parametrize("piece", ["a://b:1/", "\nLINE 1: ", "\nDETAIL:  \n[SQL: ", 'value "', "?key", " "])
def test_redacts_in_linear_time(caplog, piece):
    def seconds(size):
        before = time.process_time()
        log_of(caplog, ValueError(piece * (size // len(piece))))
        return time.process_time() - before

    assert seconds(160_000) < max(0.3, 30 * seconds(16_000))


def test_logs_each_error_of_a_group_and_identifies_the_call(caplog):
    providers = [ConnectionError(f"provider {n} is down") for n in range(20)]
    logged = log_of(caplog, group_of(*providers[:17], group_of(*providers[17:])))
    assert all(f"ConnectionError: {error}" in logged for error in providers)
    assert "step 'pay' (do) of the transaction 'order-7' failed" in logged


@on("plain-sqlite3")
def test_logs_which_event_failed(stack, caplog):
    service = Service("test", stack.connect, token=TOKEN)
    service.on("orders", "placed")(lambda *_: 1 / 0)
    with pytest.raises(IDL.Failed):
        event = IDL.Event("event-9", "orders", '{"type":"placed","data":1}', "{}")
        extend(service)[1].holdfastEvent(event, TOKEN)
    assert "event 'event-9' of the topic 'orders' failed: ZeroDivisionError" in caplog.text


def test_logs_an_error_that_cannot_be_printed_or_is_its_own_cause(caplog):
    class Unprintable(Exception):
        def __str__(self):
            raise RuntimeError

    error = Unprintable()
    error.__cause__ = group_of(error)
    assert "Unprintable" in log_of(caplog, error)


def test_sentry_receives_error_types_and_stack_frames_but_no_values(places, caplog):
    events = []
    options = {"default_integrations": False, "integrations": [LoggingIntegration(event_level=logging.ERROR)]}
    client = sentry_sdk.Client("http://a@localhost/1", before_send=lambda e, _: events.append(e), **options)
    with sentry_sdk.new_scope() as scope:
        scope.set_client(client)
        log_of(caplog, refused_statement(places, NUMBER))
    [event] = events
    cause, error = event["exception"]["values"]
    assert [(one["module"], one["type"]) for one in (cause, error)] == [
        ("psycopg.errors", "CheckViolation"),
        ("sqlalchemy.exc", "IntegrityError"),
    ]
    own = [frame for frame in error["stacktrace"]["frames"] if frame["function"] == "refused_statement"]
    assert own[0]["module"] == __name__ and "insert into small" in own[0]["context_line"]
    frames = [frame for one in (cause, error) for frame in one["stacktrace"]["frames"]]
    for frame in frames:
        # Drop the quoted source lines, because this file contains the secret number.
        frame.pop("pre_context", None), frame.pop("post_context", None)
    assert str(NUMBER) not in json.dumps(event, default=str)
