"""`holdfast serve` with a service over HTTP and one over Thrift. All three share one SQLite file."""

import asyncio
import json
import socket
import sqlite3
import subprocess
import threading
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from decimal import Decimal
from socketserver import ThreadingMixIn
from wsgiref import simple_server

import pytest
from serving import Served
from support import CLI, TOKEN, free_port, raises, serve_thrift, until
from thriftpy2.rpc import make_server

from holdfast_client import (
    InvalidEventError,
    Service,
    StepRefusedError,
    UnavailableError,
    WorkFailedError,
    publish,
    start_work,
    submit,
)
from holdfast_client.client import AsyncClient, Client, Step, Tcc
from holdfast_client.thrift import extend

NAMES = ("http", "thrift")


class ThreadedServer(ThreadingMixIn, simple_server.WSGIServer):
    daemon_threads = True
    request_queue_size = 64


class Shop:
    def __init__(self, folder):
        self.file, self.other = folder / "store.db", folder / "other.db"
        self.ends = []
        self.services = {}
        self.attempts = Counter()
        self.keys = set()
        self.before_commit = lambda: None
        http = simple_server.make_server("127.0.0.1", 0, self.define("http").wsgi, ThreadedServer)
        threading.Thread(target=http.serve_forever, daemon=True).start()
        common = {
            "token": TOKEN,
            "topics": ["orders", "ends"],
            "retry": {"maxAttempts": 3, "maxDelayMs": 100},
        }
        services = {
            "http": {"url": f"http://127.0.0.1:{http.server_port}/holdfast/", **common},
            "thrift": {
                "url": f"thrift://127.0.0.1:{serve_thrift(make_server, extend(self.define('thrift')))}",
                **common,
            },
        }
        self.server = Served(folder, services=services, databases=[f"sqlite:{self.other}"], ttlMs=4_000)
        self.client = self.server.client()
        self.sql("create table seen (service text, subject text, what text)")

    def define(self, name):
        service = Service(name, self.connect, token=["the token of last year", TOKEN])
        service.ignore("orders", "without a handler")
        for end in ("completed", "failed", "cancelled"):
            service.on("ends", end)(lambda _, event: self.ends.append(event))

        def phase(db, input, context):
            if context.phase in ("do", "try") and input == "refuse":
                raise StepRefusedError("no_money", details={"missing": 4711})
            if input == "broken":
                self.attempts[context.saga, context.phase] += 1
                raise RuntimeError
            if input in ("decimal", "huge"):
                raise StepRefusedError(
                    "no", details={"due": Decimal("1.10") if input == "decimal" else "x" * 20_000}
                )
            db.execute("insert into seen values (?, ?, ?)", (name, context.saga, context.phase))
            if input == "kill":
                self.before_commit()
            return input

        service.step("step")(phase).compensate(phase)
        service.step("final")(phase)
        tcc = service.tcc("tcc")(phase)
        tcc.confirm(phase)
        tcc.cancel(phase)

        @service.on("orders", "placed")
        def placed(db, event):
            db.execute("insert into seen values (?, ?, ?)", (name, event.key, event.data))
            self.attempts[name, event.id] += 1
            self.keys.add((name, event.id, event.idempotency_key))
            attempt = self.attempts[name, event.id]
            if event.data == "invalid":
                raise InvalidEventError("no such dish")
            if event.data == "broken" or (event.data == "flaky" and attempt < 3):
                raise RuntimeError("hunter2")
            if event.data == "outage" and attempt < 6:
                raise UnavailableError("the database is down")

        self.services[name] = service
        return service

    def connect(self, file=None):
        return closing(sqlite3.connect(file or self.file, timeout=60))

    def sql(self, text, *values):
        with self.connect() as db, db:
            return db.execute(text, values).fetchall()

    def seen(self, subject):
        rows = self.sql("select service, what from seen where subject like ? order by rowid", f"{subject}%")
        return [" ".join(row) for row in rows]

    def end_of(self, id):
        """Waits until both services have received the transaction's final event, and returns its type and
        data.
        """
        until(lambda: sum(event.key == id for event in self.ends) >= 2)
        first, second = (event for event in self.ends if event.key == id)
        assert first == second
        return first.type, first.data

    def status(self):
        return subprocess.run(
            [*CLI, "status", "--store", f"sqlite:{self.file}", "--json"], capture_output=True, text=True
        ).stdout

    def run(self, id, *steps):
        return self.client.run(steps, id=id, wait_timeout_ms=100_000)


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    shop = Shop(tmp_path_factory.mktemp("shop"))
    with closing(shop.server), shop.client:
        yield shop


def test_runs_a_transaction_once_for_each_id(shop):
    steps = [
        Tcc("thrift", "tcc", 1),
        Step("http", "step", {"a": [2]}),
        Tcc("http", "tcc"),
        Step("http", "step"),
    ]
    for _ in range(2):
        assert shop.run("once", *steps) == [1, {"a": [2]}, None, None]
    assert shop.seen("once")[:4] == ["thrift try", "http do", "http try", "http do"]
    assert sorted(shop.seen("once")[4:]) == ["http confirm", "thrift confirm"]
    with raises("WORK_ID_TAKEN"):
        shop.run("once", steps[0])


@pytest.mark.parametrize("last", NAMES)
def test_compensates_and_reports_the_refusal(shop, last):
    async def main():
        async with shop.server.client(AsyncClient) as client:
            await client.submit(
                [Step("thrift", "step"), Tcc("http", "tcc"), Step(last, "step", "refuse")], id=last
            )
            await client.result(last, wait_timeout_ms=100_000)

    with pytest.raises(WorkFailedError) as caught:
        asyncio.run(main())
    failure = caught.value
    assert (failure.step, failure.reason, failure.details) == (
        f"3:{last}.step",
        "no_money",
        {"missing": 4711},
    )
    assert shop.seen(last) == ["thrift do", "http try", "http cancel", "thrift compensate"]


def test_a_missing_compensation_blocks_the_rollback_unless_compensate_is_false(shop):
    with pytest.raises(WorkFailedError):
        shop.run("kept", Step("http", "final", compensate=False), Step("http", "step", "refuse"))
    action = shop.services["http"].step("late")(lambda *_: None)
    shop.client.submit([Step("http", "late"), Step("http", "step", "refuse")], id="waits")
    until(lambda: r"has no phase \"compensate\" of the action \"late\"" in shop.status())
    compensated = threading.Event()
    action.compensate(lambda *_: compensated.set())
    with pytest.raises(WorkFailedError):
        shop.client.result("waits", wait_timeout_ms=100_000)
    assert compensated.is_set()


@pytest.mark.parametrize("name", NAMES)
def test_passes_inputs_and_results_on_unchanged(shop, name):
    references = [["x"]] + [[{"$holdfast": "reference", "value": n + 2}] * 2 for n in range(14)]
    order = {"metadata": references, "price": 10.0, "2": 1e22, "1": -0.0, "_parsers": 1, "rows": '"},\\'}
    assert json.dumps(shop.run(f"foreign {name}", Step(name, "step", order))) == json.dumps([order])
    text = "😀" * 200_000
    assert shop.run(f"large {name}", Step(name, "step", text)) == [text]


@pytest.mark.parametrize(("kind", "phase"), [(Step, "do"), (Tcc, "try")])
def test_retries_a_step_as_its_policy_says(shop, kind, phase):
    step = kind("http", kind.__name__.lower(), "broken", retry={"max_attempts": 7, "max_delay_ms": 1})
    with pytest.raises(WorkFailedError):
        shop.run(f"policy {phase}", step)
    assert [count for (_, seen), count in shop.attempts.items() if seen == phase] == [7]
    for retry in ({"maxAttempts": 1}, {"max_attempts": 0}, {"initial_delay_ms": 2, "max_delay_ms": 1}, 3):
        with shop.connect() as db, raises("CONFIG_INVALID", "retry"):
            submit(db, [kind("http", "step", retry=retry)], id="invalid")


def test_ignores_the_order_of_keys_in_a_repeated_start(shop):
    for order in ({"a": 1, "b": 2}, {"b": 2, "a": 1}):
        assert shop.run("reordered", Step("http", "step", order)) == [order]


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize(("input", "details"), [("decimal", {"due": "1.10"}), ("huge", {})])
def test_reports_a_refusal_even_if_its_details_are_not_json(shop, name, input, details):
    with pytest.raises(WorkFailedError) as caught:
        shop.run(f"{input} {name}", Step(name, "step", input))
    assert (caught.value.reason, caught.value.details) == ("no", details)


@pytest.mark.parametrize("database", ["file", "other"])
def test_runs_a_transaction_if_and_only_if_its_start_commits(shop, database):
    steps = [Step("thrift", "step", 1.0)]
    with shop.connect(getattr(shop, database)) as db:
        submit(db, steps, id=f"rolled back {database}")
        db.rollback()
        for _ in range(2):
            submit(db, steps, id=f"committed {database}", publish_to="ends")
        db.commit()
    assert shop.client.result(f"committed {database}", wait_timeout_ms=100_000) == [1.0]
    assert shop.end_of(f"committed {database}") == (
        "completed",
        {"id": f"committed {database}", "results": [1.0]},
    )
    assert shop.seen(f"committed {database}") == ["thrift do"]
    with raises("WORK_NOT_FOUND"):
        shop.client.read_work(f"rolled back {database}")


@pytest.mark.parametrize("database", ["file", "other"])
def test_rejects_different_input_under_the_id_of_a_finished_transaction(shop, database):
    def pay(card):
        with shop.connect(getattr(shop, database)) as db, db:
            submit(db, [Step("http", "step", card)], id=id, publish_to="ends")

    id = uuid.uuid4()
    pay("refuse")
    assert shop.end_of(str(id))[0] == shop.client.read_work(id).state == "failed"
    with raises("WORK_ID_TAKEN"):
        pay("another card")
    pay("refuse")
    # Wait until the server has consumed the duplicate start request. If it did so after the purge, it would
    # start the first payment again.
    with shop.connect(getattr(shop, database)) as db:
        until(lambda: db.execute("select count(*) from holdfast_work_request").fetchall() == [(0,)])

    purge = [*CLI, "sagas", "purge", str(id), "--store", f"sqlite:{shop.file}"]
    subprocess.run(purge, check=True, capture_output=True)
    if database == "other":  # this database cannot see the purge, so it still remembers the id
        with shop.connect(shop.other) as db, db:
            db.execute("update holdfast_idempotency_record set recorded_at_ms = 0")
    pay("another card")
    assert shop.client.result(id, wait_timeout_ms=100_000) == ["another card"]


def test_submit_rejects_an_id_that_was_already_used_with_different_steps(shop):
    shop.run("by client", Step("http", "step", {"a": 1, "b": 2}))
    with shop.connect() as db, db:
        for _ in range(2):
            with raises("WORK_ID_TAKEN"):
                submit(db, [Step("http", "step", {"a": 1})], id="by client")
        submit(db, [Step("http", "step", {"b": 2, "a": 1})], id="by client")


def test_publishes_the_outcome_of_transactions_that_were_submitted_while_the_server_was_down(shop):
    shop.server.close()
    with shop.connect(shop.other) as db, db:
        submit(db, [Step("http", "step", "refuse")], id="down refused", publish_to="ends")
        invalid = {"steps": [{"service": "no name", "action": "step"}], "publishTo": "ends"}
        start_work(db, "transaction", invalid, id="down invalid")
        submit(db, [Step("http", "step")], id="down late", publish_to="ends", total_timeout_ms=1)
    shop.server.start()
    type, data = shop.end_of("down refused")
    assert (type, data["step"], data["reason"], data["details"]) == (
        "failed",
        "1:http.step",
        "no_money",
        {"missing": 4711},
    )
    type, data = shop.end_of("down invalid")
    assert type == "failed" and "$.steps[0].service" in data["message"]
    assert shop.end_of("down late")[0] == shop.client.read_work("down late").state
    assert shop.seen("down") == []


def test_compensates_after_a_cancellation_or_a_deadline(shop):
    steps = [Step("thrift", "step"), Step("http", "never-deployed")]
    shop.client.submit(steps, id="asked", publish_to="ends")
    shop.client.submit(steps, id="deadline", total_timeout_ms=1_000)
    until(lambda: shop.seen("asked"))
    assert shop.client.cancel("asked")
    assert shop.end_of("asked")[0] == "cancelled"
    assert shop.seen("asked") == ["thrift do", "thrift compensate"]
    assert not shop.client.cancel("asked")
    with pytest.raises(WorkFailedError, match="time"):
        shop.client.result("deadline", wait_timeout_ms=100_000)
    assert shop.seen("deadline").count("thrift do") == shop.seen("deadline").count("thrift compensate")


def test_publishes_the_outcome_of_a_transaction_that_is_cancelled_before_it_begins(shop):
    declared = {"steps": [{"service": "http", "action": "step"}], "publishTo": "ends"}
    with shop.connect() as db, db:
        start_work(db, "transaction", declared, id="unbegun", delay_ms=3_600_000)
    assert shop.client.cancel("unbegun")
    assert shop.end_of("unbegun")[0] == "cancelled"


def test_skips_servers_that_are_down_or_frozen(shop):
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        hosts = [f"127.0.0.1:{port}" for port in (free_port(), frozen.getsockname()[1], shop.server.port)]
        with Client(hosts, token=TOKEN, timeout_ms=60_000) as client:
            assert len(client.next_ids(1) + client.next_ids(1)) == 2
        frozen.setblocking(False)
        frozen.accept()[0].close()
        with pytest.raises(BlockingIOError):  # the second call did not try the frozen server
            frozen.accept()
    for wrong in ([], ["a:0"], "thrift://a:1", "a:1,b:2"):
        with raises("CONFIG_INVALID"):
            Client(wrong)


@pytest.mark.parametrize(
    "steps",
    [[], [Step("http://169.254.169.254", "a")], [Step("http", "../admin")]],
)
def test_rejects_steps_that_name_an_address_instead_of_a_service(shop, steps):
    with raises("PAYLOAD_INVALID"):
        shop.client.submit(steps, id="refused")
    with raises("WORK_NOT_FOUND"):
        shop.client.read_work("refused")


def test_delivers_events_in_order_with_retries_and_dead_letters(shop):
    sent = ["first", "flaky", "outage", "invalid", "broken", "last"]
    for key, file in (("own", shop.file), ("other", shop.other)):
        with shop.connect(file) as db, db:
            publish(db, "orders", "without a handler", 1, key=key)
            for data in sent:
                publish(db, "orders", "placed", data, key=key, id=f"{key} {data}")
    until(lambda: all(sum(what.endswith("last") for what in shop.seen(key)) == 2 for key in ("own", "other")))
    for name in NAMES:
        for key in ("own", "other"):
            handled = [what.split()[1] for what in shop.seen(key) if what.startswith(name)]
            assert handled == ["first", "flaky", "outage", "last"]
            assert [shop.attempts[name, f"{key} {data}"] for data in sent] == [1, 3, 6, 1, 3, 1]
    command = [*CLI, "dead-letters", "list", "--store", f"sqlite:{shop.file}", "--json"]
    listed = json.dumps(json.loads(subprocess.run(command, capture_output=True).stdout))
    assert listed.count("no such dish") >= 2 and listed.count("the log of the service") >= 2
    assert "hunter2" not in listed

    retry = [*CLI, "dead-letters", "retry", "--all", "--accept-risk", "--store", f"sqlite:{shop.file}"]
    subprocess.run(retry, check=True, capture_output=True)
    until(lambda: all(shop.attempts[name, "own invalid"] == 2 for name in NAMES))
    assert len(shop.keys) == len({key for *_, key in shop.keys}) == 2 * 2 * len(sent)


def test_a_transaction_survives_a_kill_of_the_server(shop):
    killed = threading.Event()

    def kill():
        shop.before_commit = lambda: None
        shop.server.kill()
        killed.set()

    shop.before_commit = kill
    with ThreadPoolExecutor() as threads:
        running = threads.submit(shop.run, "killed", Tcc("http", "tcc"), Step("thrift", "step", "kill"))
        assert killed.wait(100)
        shop.server.start()
        assert running.result() == [None, "kill"]
    assert shop.seen("killed") == ["http try", "thrift do", "http confirm"]
