/**
 * Carries a distributed trace through stored work and remote calls. Only the tracer interprets the headers, so
 * the engine does not depend on OpenTelemetry. See docs/design/stored-data.md.
 */
import { channel } from 'node:diagnostics_channel'
import { parseJsonOr } from '../validation/json.ts'

/** The headers that continue a trace, such as `traceparent`. */
export type TraceHeaders = Readonly<Record<string, string>>

/** Asks the tracer for the active trace. The tracer answers by filling `headers`. */
export interface TraceRequest {
  readonly headers: Record<string, string>
  /** If set and no trace is active, the tracer starts one with a span of this name. */
  readonly rootName: string | undefined
}

export const TRACE_CHANNEL = 'holdfast:trace'
const traceChannel = channel(TRACE_CHANNEL)

const W3C_HEADERS = ['traceparent', 'tracestate', 'baggage']
/** Tracing must never fail a call, so a value is dropped if a server or a broker might reject it. */
const SENDABLE = /^[\x20-\x7e]{1,4096}$/

/** Returns the active trace, or undefined if there is none or this process has no tracer. */
export function activeTrace(rootName?: string): TraceHeaders | undefined {
  if (!traceChannel.hasSubscribers) return undefined
  const request: TraceRequest = { headers: {}, rootName }
  traceChannel.publish(request)
  return keepSendable(Object.entries(request.headers))
}

/**
 * Extracts the trace headers from headers that another program has written. Only the W3C names are accepted,
 * because the result is added to outgoing requests, where arbitrary headers could change their behavior.
 */
export function foreignTrace(headers: unknown): TraceHeaders | undefined {
  return keepSendable(
    Object.entries(withLowerCaseNames(Object(headers))).filter(([name]) => W3C_HEADERS.includes(name)),
  )
}

/** The names of trace headers are valid in any case, but tracers look for them in lower case. */
export function withLowerCaseNames<Value>(headers: Readonly<Record<string, Value>>): Record<string, Value> {
  return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]))
}

export function encodeTrace(trace: TraceHeaders | undefined): string | null {
  return trace === undefined ? null : JSON.stringify(trace)
}

export function decodeTrace(json: string | null | undefined): TraceHeaders | undefined {
  return json ? keepSendable(Object.entries(Object(parseJsonOr(json, undefined)))) : undefined
}

function keepSendable(entries: readonly [string, unknown][]): TraceHeaders | undefined {
  const kept = entries.filter(([, value]) => typeof value === 'string' && SENDABLE.test(value))
  return kept.length === 0 ? undefined : (Object.fromEntries(kept) as TraceHeaders)
}
