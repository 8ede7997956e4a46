import * as v from 'valibot'
import { type AnyHoldfast, type AnyShards, INTERNALS, storesOf } from '../../api/internals.ts'
import { checkArguments, hasMethods } from '../../core/validation/arguments.ts'
import { resolveOptions, valueThat } from '../../core/validation/option-schemas.ts'
import { SHARDS } from '../../core/validation/private-keys.ts'
import { gaugesOf, type MetricsOptions, MetricsSchema } from '../prometheus/store-gauges.ts'
import type { Api } from './conventions.ts'
import { recordMetrics, reportGauges } from './meters.ts'
import { recordSpans } from './spans.ts'

/** The object that `import * as api from '@opentelemetry/api'` provides. */
export interface OpenTelemetryApiLike {
  readonly trace: object
  readonly metrics: object
  readonly context: object
  readonly propagation: object
  createContextKey(description: string): symbol
}

export interface InstrumentOptions extends MetricsOptions {
  /**
   * If set, reports the gauges of this database, such as backlog and lag. The other options apply to the
   * gauges. Default: no gauges.
   */
  readonly holdfast?: AnyHoldfast | AnyShards | undefined
}

export interface Instrumentation extends Disposable {
  /** Unsubscribes. Spans of calls in flight are not exported. */
  close(): void
}

const Options = v.object({
  ...MetricsSchema.entries,
  holdfast: v.optional(
    valueThat<AnyHoldfast>(
      'the result of holdfast(db)',
      (hf) => INTERNALS in Object(hf) || SHARDS in Object(hf),
    ),
  ),
})

/**
 * Reports spans and metrics to OpenTelemetry, and hides Holdfast's polling from traces. The trace of a request
 * continues in its events, jobs and sagas, and in the participants that they call.
 *
 * Call it once, after the SDK has started and before you start any worker.
 *
 * A job or a saga belongs to the trace in which it was started, and so do its retries, steps, compensations
 * and children. Each attempt is a span. A step that is replayed from the journal does not run, so it has no
 * span.
 *
 * - If no trace is active at the start, the work gets a new one, whose root is `start KIND NAME`. Each
 *   scheduled run gets its own trace in this way. If the starting process has not called `instrument`,
 *   nothing is stored, and each attempt is a separate trace.
 * - A repeated start changes nothing, so the work stays in the first trace. Debounced work takes the trace of
 *   its latest start, together with the input.
 * - A signal or an operator's retry does not move the work to another trace.
 * - A batch of events starts a new trace that links to the trace of each event. Tracing never splits a batch.
 * - A job that keeps starting its own successor makes an endless trace. To cut it, start the successor inside
 *   `context.with(ROOT_CONTEXT, …)`.
 * - Holdfast adds the trace headers to the requests of `s.http` and `callStep` itself. It suppresses tracing
 *   during `fetch`, because an instrumented `fetch` would add them a second time.
 *
 * TypeScript uses your SDK's propagator. Python and `holdfast serve` pass on only the W3C headers
 * `traceparent`, `tracestate` and `baggage`. Jobs and sagas drop a header of more than 4,096 characters.
 *
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * import * as api from '@opentelemetry/api'
 *
 * instrument(api, { holdfast: hf })
 * ```
 */
export function instrument(api: OpenTelemetryApiLike, options: InstrumentOptions = {}): Instrumentation {
  checkArguments(
    'instrument',
    hasMethods('api', api, 'the whole module @opentelemetry/api', 'createContextKey'),
  )
  const { holdfast, ...limits } = resolveOptions('instrument', Options, options)
  const otel = api as Api
  const onError = (error: unknown): void => otel.diag.error('holdfast could not record a call', error)
  const stops = [recordSpans(otel, onError), recordMetrics(otel, onError)]
  if (holdfast !== undefined)
    stops.push(reportGauges(otel, gaugesOf(storesOf('instrument', holdfast), limits)))
  const close = (): void => {
    for (const stop of stops) stop()
  }
  return { close, [Symbol.dispose]: close }
}
