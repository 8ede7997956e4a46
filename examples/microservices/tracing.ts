import { appendFileSync } from 'node:fs'
import { parse } from 'node:path'
import * as api from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { W3CTraceContextPropagator } from '@opentelemetry/core'
import { type SpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { instrument } from 'holdfast/opentelemetry'

const service = parse(process.argv[1] ?? '').name
const toFile: SpanProcessor = {
  onStart(span) {
    appendFileSync('spans.log', `${span.spanContext().traceId}  ${service.padEnd(8)}  ${span.name}\n`)
  },
  onEnd() {},
  async forceFlush() {},
  async shutdown() {},
}

api.context.setGlobalContextManager(new AsyncLocalStorageContextManager())
api.propagation.setGlobalPropagator(new W3CTraceContextPropagator())
api.trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [toFile] }))
instrument(api)
