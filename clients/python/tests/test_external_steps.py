"""A step charges at a stub provider, while its service and `holdfast serve` are killed and calls time out."""

import json
import subprocess
import sys
import threading
from collections import Counter
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from serving import Served
from support import free_port, is_listening, until

from holdfast_client import Step, WorkFailedError

SERVICE = """
import json, sys, urllib.request
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIServer, make_server
from holdfast_client import UNAUTHENTICATED, Service, StepRefusedError

def post(**body):
    return json.load(urllib.request.urlopen(f"http://127.0.0.1:{sys.argv[2]}", json.dumps(body).encode()))

service = Service("payments", None, token=UNAUTHENTICATED)

@service.external_step("charge")
def charge(card, context):
    if post(action="charge", key=context.idempotency_key, card=card) != "charged":
        raise StepRefusedError("declined")

@charge.compensate
def void(card, context):
    post(action="void", key=context.step_idempotency_key, card=card)

@service.external_step("ship")
def ship(input, context):
    raise StepRefusedError("sold_out")

class Server(ThreadingMixIn, WSGIServer): ...
make_server("127.0.0.1", int(sys.argv[1]), service.wsgi, Server).serve_forever()
"""


class Payments:
    """The provider, the service and the server. `faults[card](charge)` answers the next charge of a card."""

    def __init__(self, folder):
        self.faults, self.keys, self.calls = {}, {}, Counter()
        payments = self

        class Provider(BaseHTTPRequestHandler):
            def do_POST(self):
                answer = payments.answer(**json.loads(self.rfile.read(int(self.headers["content-length"]))))
                self.send_response(500 if answer is None else 200)
                self.end_headers()
                self.wfile.write(json.dumps(answer).encode())

        self.provider = ThreadingHTTPServer(("127.0.0.1", 0), Provider)
        threading.Thread(target=self.provider.serve_forever, daemon=True).start()
        self.port = free_port()
        self.start_service()
        url = f"http://127.0.0.1:{self.port}"
        services = {"payments": {"url": url}, "impatient": {"url": url, "timeoutMs": 500}}
        self.server = Served(folder, services=services, ttlMs=2_000)
        self.client = self.server.client()

    def answer(self, action, key, card):
        self.calls[card, action] += 1
        if action == "void":
            self.keys[card, key] = "void"
            return "void"
        fault = self.faults.pop(card, lambda charge: charge())
        return fault(
            lambda: "declined" if card == "expired" else self.keys.setdefault((card, key), "charged")
        )

    def charges(self, card):
        return sum(state == "charged" for (owner, _), state in self.keys.items() if owner == card)

    def start_service(self):
        ports = [str(self.port), str(self.provider.server_port)]
        self.service = subprocess.Popen([sys.executable, "-c", SERVICE, *ports])
        until(lambda: is_listening(self.port))

    def kill_service(self):
        self.service.kill()
        self.service.wait()

    def pay(self, card, *later, service="payments", attempts=5):
        steps = [Step(service, "charge", card, retry={"max_attempts": attempts}), *later]
        try:
            self.client.run(steps, id=card, wait_timeout_ms=100_000)
        except WorkFailedError:
            return "failed"
        return "completed"

    def close(self):
        self.client.close()
        self.server.close()
        self.kill_service()
        self.provider.shutdown()


@pytest.fixture(scope="module")
def payments(tmp_path_factory):
    with closing(Payments(tmp_path_factory.mktemp("payments"))) as payments:
        yield payments


def test_voids_a_charge_if_a_later_step_is_refused_but_not_if_the_charge_was_declined(payments):
    assert (payments.pay("visa", Step("payments", "ship")), payments.charges("visa")) == ("failed", 0)
    assert (payments.pay("expired"), payments.calls["expired", "void"]) == ("failed", 0)


@pytest.mark.parametrize(("attempts", "end"), [(1, ("failed", 0)), (2, ("completed", 1))])
def test_charges_once_or_not_at_all_if_the_service_is_killed_after_the_charge(payments, attempts, end):
    def kill(charge):
        charge()
        payments.kill_service()
        payments.start_service()

    payments.faults[card := f"killed {attempts}"] = kill
    assert (payments.pay(card, attempts=attempts), payments.charges(card)) == end


def test_voids_a_charge_if_the_server_is_killed_and_the_retry_is_refused(payments):
    def kill(charge):
        charge()
        payments.faults["orphan"] = lambda _: "declined"
        payments.server.kill()
        payments.server.start()

    payments.faults["orphan"] = kill
    assert (payments.pay("orphan"), payments.charges("orphan")) == ("failed", 0)


def test_voids_a_charge_if_the_step_fails_after_it_and_the_retry_is_refused(payments):
    def fail(charge):
        charge()
        payments.faults["lost"] = lambda _: "declined"

    payments.faults["lost"] = fail
    assert (payments.pay("lost"), payments.charges("lost")) == ("failed", 0)


def test_a_charge_that_arrives_after_its_compensation_has_no_effect(payments):
    def arrive_late(charge):
        until(lambda: any(card == "late" for card, _ in list(payments.keys)))
        answers.append(charge())

    answers, payments.faults["late"] = [], arrive_late
    assert payments.pay("late", service="impatient", attempts=1) == "failed"
    assert (until(lambda: answers), payments.charges("late")) == (["void"], 0)
