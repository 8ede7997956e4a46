"""`holdfast serve` calls a multiplexed processor, and ThriftPy's asyncio server."""

import asyncio
import threading
from contextlib import closing
from functools import partial

import psycopg
import pytest
from serving import Served
from support import free_port, is_listening, on, serve_thrift, until
from thriftpy2.rpc import make_aio_server
from thriftpy2.server import TThreadedServer
from thriftpy2.thrift import TMultiplexedProcessor, TProcessor
from thriftpy2.transport import TFramedTransportFactory, TServerSocket

from holdfast_client import UNAUTHENTICATED, Service, Step, WorkFailedError, aio
from holdfast_client.thrift import extend


def run(server, service, input=None, **options):
    steps = [Step(service, "a", input, compensate=False, retry={"max_attempts": 1})]
    with server.client() as client:
        return client.run(steps, id=service, wait_timeout_ms=100_000, **options)


@on("plain-psycopg2")
def test_calls_a_multiplexed_processor(stack, tmp_path):
    def make_server(idl, handler, host, port):
        processor = TMultiplexedProcessor()
        processor.register_processor("Holdfast", TProcessor(idl, handler))
        return TThreadedServer(processor, TServerSocket(host, port), itrans_factory=TFramedTransportFactory())

    service, events = Service("test", stack.connect, token=UNAUTHENTICATED), []
    service.step("a")(lambda *_: "paid")
    service.on("ends", "completed")(lambda _, event: events.append(event.key))
    url = f"thrift://127.0.0.1:{serve_thrift(make_server, extend(service))}?transport=framed"
    services = {"named": {"url": f"{url}&service=Holdfast", "topics": ["ends"]}, "unnamed": {"url": url}}
    with closing(Served(tmp_path, services=services)) as server:
        assert run(server, "named", publish_to="ends") == ["paid"]
        assert until(lambda: events) == ["named"]
        with server.client() as client:
            client.submit([Step("unnamed", "a", compensate=False, retry={"max_attempts": 1})], id="unnamed")
            until(lambda: "unnamed" in server.log.read_text())
            assert "is multiplexed" in server.log.read_text()
            assert "client_timeout" not in server.log.read_text()
            assert client.read_work("unnamed").state != "failed"


@on("plain-psycopg2")
def test_runs_a_long_step_on_the_asyncio_server_or_reports_its_client_timeout(stack, tmp_path):
    service = aio.Service(
        "test", partial(psycopg.AsyncConnection.connect, stack.place), token=UNAUTHENTICATED
    )
    service.step("a")(lambda _, seconds, __: asyncio.sleep(seconds, "paid"))

    def serve(port, client_timeout):
        asyncio.set_event_loop(loop := asyncio.new_event_loop())
        make_aio_server(*extend(service), "127.0.0.1", port, client_timeout=client_timeout, loop=loop).serve()

    services = {}
    for name, client_timeout in (("documented", None), ("cut", 500)):
        threading.Thread(target=serve, args=(port := free_port(), client_timeout), daemon=True).start()
        until(partial(is_listening, port))
        services[name] = {"url": f"thrift://127.0.0.1:{port}"}
    with closing(Served(tmp_path, services=services)) as server:
        assert run(server, "documented", 3.2) == ["paid"]
        with pytest.raises(WorkFailedError, match="client_timeout"):
            run(server, "cut", 60)
