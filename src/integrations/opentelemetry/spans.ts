/**
 * Turns calls into spans, and decides in which context each call runs.
 *
 * Internal work, such as polling, runs in an empty context that suppresses tracing. Handlers, jobs, steps and
 * callbacks leave that context. They continue the trace in which their message was published or their work
 * item was started, or else begin a new trace.
 */

import type { Attributes, Context, Exception, Link, Span } from '@opentelemetry/api'
import { TRACE_CHANNEL, type TraceRequest, withLowerCaseNames } from '../../core/context/trace.ts'
import type { ChannelCalls, ContextChange } from '../../core/diagnostics/channel-calls.ts'
import { AROUND, CONTEXT_CHANNEL } from '../../core/diagnostics/channels.ts'
import { errorText } from '../../core/errors/error-text.ts'
import { isError, toInspectable } from '../../core/errors/thrown.ts'
import { type Observers, observe, subscribeSafely } from '../observe.ts'
import { lockOutcomeOf } from '../prometheus/measures.ts'
import {
  type Api,
  type EndedOperation,
  errorType,
  messaging,
  processing,
  sendOutcome,
} from './conventions.ts'

/** The key that `suppressTracing` of `@opentelemetry/core` sets. The API package has no function for it. */
const SUPPRESS_TRACING = 'OpenTelemetry SDK Context Key SUPPRESS_TRACING'

/** Records spans for traced calls. Returns a function that unsubscribes. */
export function recordSpans(api: Api, onError: (error: unknown) => void): () => void {
  const { context, trace, propagation, ROOT_CONTEXT, SpanKind, SpanStatusCode } = api
  const tracer = trace.getTracer('holdfast')
  const suppressed = api.createContextKey(SUPPRESS_TRACING)
  const ownWork = ROOT_CONTEXT.setValue(suppressed, true)

  const observers: Observers = {
    'holdfast:publish': create,
    'holdfast:relay': send,
    'holdfast:handle': handle,
    'holdfast:participant': answer,
    'holdfast:transaction'(call) {
      if (context.active().getValue(suppressed)) return undefined
      const span = enter(call, 'holdfast transaction', {
        'holdfast.transaction.isolation': call.isolation,
        'holdfast.transaction.read_only': call.readOnly,
      })
      return () => end(span, call, { 'holdfast.transaction.attempts': call.attempts })
    },
    'holdfast:work:attempt'(call) {
      const attributes = {
        'holdfast.work.name': call.name,
        'holdfast.work.id': call.id,
        'holdfast.work.step': call.step,
        'holdfast.work.phase': call.phase,
        'holdfast.attempt': call.attempt,
      }
      const subject = call.type === 'saga' ? `${call.name} ${withoutCounters(call.step)}` : call.name
      const span = enter(call, `${call.type} ${subject} ${call.phase}`, attributes)
      return () => end(span, call)
    },
    'holdfast:lock'(call) {
      const span = enter(call, 'holdfast lock', {
        'holdfast.lock.name': call.name,
        'holdfast.lock.mode': call.mode,
        'holdfast.lock.engine': call.engine,
      })
      return () => end(span, call, { 'holdfast.lock.outcome': lockOutcomeOf(call) })
    },
    'holdfast:two-phase'(call) {
      const span = enter(call, 'holdfast two-phase', {
        'holdfast.two_phase.name': call.name,
        'holdfast.two_phase.participants': [...call.participants],
        'holdfast.attempt': call.attempt,
      })
      return () => end(span, call)
    },
    'holdfast:fence'(call) {
      const span = enter(call, 'holdfast fence', {
        'holdfast.fence.resource': call.resource,
        'holdfast.fence.token': String(call.token),
      })
      return () => end(span, call)
    },
  }
  const stopCalls = observe(observers, onError)
  const stopChanges = subscribeSafely<ContextChange>(
    CONTEXT_CHANNEL,
    (change) => runIn(change, change.owner === 'holdfast' ? ownWork : contextOf(change)),
    onError,
  )
  const stopRequests = subscribeSafely(TRACE_CHANNEL, inject, onError)
  return () => {
    stopCalls()
    stopChanges()
    stopRequests()
  }

  function inject({ headers, rootName }: TraceRequest): void {
    let active = context.active() === ownWork ? ROOT_CONTEXT : context.active()
    if (rootName !== undefined && traceIdOf(active) === undefined) {
      const root = tracer.startSpan(rootName, { kind: SpanKind.PRODUCER }, active)
      root.end()
      active = trace.setSpan(active, root)
    }
    propagation.inject(active, headers)
  }

  function answer(call: ChannelCalls['holdfast:participant']): () => void {
    const active = context.active()
    const headers = Object.fromEntries(propagation.fields().map((name) => [name, call.header(name)]))
    const remote = propagation.extract(ROOT_CONTEXT, headers)
    // If the web framework has already continued this trace, its span is the closer parent.
    const parent = [undefined, traceIdOf(active)].includes(traceIdOf(remote)) ? active : remote
    const attributes = {
      'holdfast.work.caller': call.saga,
      'holdfast.work.step': call.step,
      'holdfast.work.phase': call.phase,
    }
    const name = `step ${withoutCounters(call.step)} ${call.phase}`
    const span = tracer.startSpan(name, { kind: SpanKind.SERVER, attributes }, parent)
    runIn(call, trace.setSpan(parent, span))
    return () => end(span, call)
  }

  function create(call: ChannelCalls['holdfast:publish']): () => void {
    // Internal work is not traced, but it publishes the messages of sagas, which carry their saga's trace.
    const parent = context.active() === ownWork ? contextOf(call) : context.active()
    const links = linksTo(contextOf(call))
    const attributes = { ...messaging('create', call.topic), 'holdfast.outbox.name': call.outbox }
    const span = tracer.startSpan(
      `create ${call.topic}`,
      { kind: SpanKind.PRODUCER, attributes, links },
      parent,
    )
    // Do not overwrite a trace context that the application has put into the headers.
    if (links.length === 0) propagation.inject(trace.setSpan(parent, span), call.headers)
    return () => end(span, call, { 'messaging.message.id': call.result?.id })
  }

  /** Starts one span per message, because the messages of a batch belong to different traces. */
  function send(call: ChannelCalls['holdfast:relay']): () => void {
    const spans = call.messages.map((message) => {
      const parent = contextOf(message)
      const attributes = {
        ...messaging('send', message.topic, call.broker),
        'messaging.message.id': message.id,
        'holdfast.outbox.name': call.outbox,
      }
      return tracer.startSpan(
        `send ${message.topic}`,
        { kind: SpanKind.CLIENT, attributes, links: linksTo(parent) },
        parent,
      )
    })
    return () => {
      for (const [i, span] of spans.entries()) end(span, sendOutcome(call, i))
    }
  }

  function handle(call: ChannelCalls['holdfast:handle']): () => void {
    const { messages } = call
    const single = messages.length === 1 ? messages[0] : undefined
    // For a consumer, the active context is empty unless `context.restore` has set one.
    const ambient = context.active()
    const parent = contextOf(single, ambient)
    const links = [...messages.map((message) => contextOf(message)), ambient].flatMap(linksTo)
    const attributes = {
      ...processing(call),
      ...(single
        ? { 'messaging.message.id': single.id }
        : { 'messaging.batch.message_count': messages.length }),
      'holdfast.attempt': call.attempt,
    }
    const span = tracer.startSpan(
      `process ${call.topic}`,
      { kind: SpanKind.CONSUMER, attributes, links },
      parent,
    )
    runIn(call, trace.setSpan(parent, span))
    return () => end(span, call, { 'holdfast.duplicates': call.result?.duplicates })
  }

  /** Starts a span that is active during the call. */
  function enter(call: object, name: string, attributes: Attributes, parent = context.active()): Span {
    const span = tracer.startSpan(name, { attributes }, parent)
    runIn(call, trace.setSpan(parent, span))
    return span
  }

  function end(span: Span, outcome: EndedOperation, attributes: Attributes = {}): void {
    span.setAttributes({ ...attributes, ...errorType(outcome) })
    if ('error' in outcome) {
      const error = toInspectable(outcome.error)
      span.setStatus({ code: SpanStatusCode.ERROR, message: errorText(error) })
      if (isError(error)) span.recordException(exceptionOf(error))
    }
    span.end()
  }

  function runIn(event: object, active: Context): void {
    Object.assign(event, { [AROUND]: <T>(run: () => T): T => context.with(active, run) })
  }

  function contextOf(message: Pick<ContextChange, 'headers'> | undefined, base = ROOT_CONTEXT): Context {
    const headers = message?.headers ?? {}
    return propagation.extract(base, { ...withLowerCaseNames(headers), ...headers })
  }

  function traceIdOf(other: Context): string | undefined {
    return trace.getSpanContext(other)?.traceId
  }

  function linksTo(other: Context): Link[] {
    const found = trace.getSpanContext(other)
    return found === undefined ? [] : [{ context: found }]
  }
}

/** Turns `charge#2` into `charge`, because tracing systems group spans by name. */
function withoutCounters(step: string): string {
  return step.replaceAll(/#\d+/g, '')
}

/** The SDK takes the type of an exception from `code`, or else from `name`. */
function exceptionOf(error: Error & { readonly code?: string }): Exception {
  const { name, code } = error
  return { name, ...(code && { code }), message: errorText(error), stack: errorText(error, 'stack') }
}
