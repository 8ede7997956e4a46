import * as api from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } from '@opentelemetry/core'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { instrument } from 'holdfast/opentelemetry'

export interface EndedSpan {
  readonly name: string
  readonly traceId: string
  readonly id: string
  readonly parentId: string | undefined
}

/** Starts OpenTelemetry's SDK and calls `instrument`, as a service does. */
export function startTracing() {
  const exporter = new InMemorySpanExporter()
  const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()]
  api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  api.propagation.setGlobalPropagator(new CompositePropagator({ propagators }))
  api.trace.setGlobalTracerProvider(
    new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
  )
  const instrumentation = instrument(api)
  return {
    spans: (): EndedSpan[] =>
      exporter.getFinishedSpans().map((span) => ({
        name: span.name,
        traceId: span.spanContext().traceId,
        id: span.spanContext().spanId,
        parentId: span.parentSpanContext?.spanId,
      })),
    [Symbol.dispose]() {
      instrumentation.close()
      for (const part of [api.context, api.propagation, api.trace]) part.disable()
    },
  }
}

export function inSpan<T>(name: string, run: () => Promise<T>): Promise<T> {
  return api.trace.getTracer('test').startActiveSpan(name, (span) => run().finally(() => span.end()))
}

/** Returns the sorted paths from the root to each span. Omits the spans of transactions and of the relay. */
export function pathsOf(spans: readonly EndedSpan[]): string[] {
  const isShown = (name: string) => !/^(holdfast|send) /.test(name)
  function namesTo(span: EndedSpan | undefined): string[] {
    if (span === undefined) return ['a missing span']
    if (!span.parentId) return [span.name]
    return [
      ...namesTo(spans.find(({ id, traceId }) => id === span.parentId && traceId === span.traceId)),
      span.name,
    ]
  }
  return spans
    .filter(({ name }) => isShown(name))
    .map((span) => namesTo(span).filter(isShown).join(' > '))
    .sort()
}
