"""The stock service of traces.e2e.test.ts. Appends its spans to a file, unless it runs without OpenTelemetry."""

import json
import sys
import threading
from wsgiref import simple_server

url, http_port, thrift_port, serve_port, spans_path = sys.argv[1:]
if not spans_path:
    sys.modules["opentelemetry"] = None  # any import of it now fails


def start_tracing():
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

    def line_of(span):
        ids = {"traceId": f"{span.context.trace_id:032x}", "id": f"{span.context.span_id:016x}"}
        parent = span.parent and f"{span.parent.span_id:016x}"
        return json.dumps({"name": span.name, "parentId": parent, **ids}) + "\n"

    provider = TracerProvider()
    exporter = ConsoleSpanExporter(out=open(spans_path, "a"), formatter=line_of)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    trace.set_tracer_provider(provider)


def serve():
    import psycopg
    from holdfast_client import UNAUTHENTICATED, Service, Step, publish, submit
    from holdfast_client.client import Client
    from holdfast_client.thrift import extend
    from thriftpy2.rpc import make_server

    service = Service("stock", lambda: psycopg.connect(url), token=UNAUTHENTICATED)

    @service.step("reserve")
    def reserve(db, order, context):
        publish(db, "stock", "reserved", order, key=order)

    @service.on("stock", "reserved")
    def reserved(db, event):
        submit(db, [Step("http", "pack")], id="packing", publish_to="packing")

    @service.on("packing", "completed")
    def packed(db, event):
        with Client("127.0.0.1", int(serve_port)) as client:
            client.submit([Step("thrift", "ship")], id="shipping", publish_to="shipping")

    service.step("pack")(lambda *_: None)
    service.external_step("ship")(lambda *_: None)

    simple_server.WSGIRequestHandler.log_message = lambda *_: None
    http = simple_server.make_server("127.0.0.1", int(http_port), service.wsgi)
    threading.Thread(target=http.serve_forever, daemon=True).start()
    make_server(*extend(service), "127.0.0.1", int(thrift_port), client_timeout=0).serve()


if spans_path:
    start_tracing()
serve()
