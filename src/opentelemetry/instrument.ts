import * as v from 'valibot'
import { checkArguments, hasMethods } from '../core/arguments.ts'
import { objectWith, resolveOptions } from '../core/option-schemas.ts'
import { type MetricsOptions, MetricsSchema, StoreGauges } from '../metrics/store-gauges.ts'
import type { Store } from '../store/store.ts'
import type { Api } from './conventions.ts'
import { recordMetrics, reportGauges } from './meters.ts'
import { recordSpans } from './spans.ts'

/** The module of `import * as api from '@opentelemetry/api'`. */
export interface OpenTelemetryApiLike {
  readonly trace: object
  readonly metrics: object
  readonly context: object
  readonly propagation: object
  createContextKey(description: string): symbol
}

export interface InstrumentOptions extends MetricsOptions {
  /** Also reports the gauges of this store, such as backlog and lag. The other options limit their queries. */
  readonly store?: Store | undefined
}

export interface Instrumentation extends Disposable {
  /** Unsubscribes. Spans of calls in flight are not exported. */
  close(): void
}

const Options = v.object({
  ...MetricsSchema.entries,
  store: v.optional(objectWith<Store>('a store', 'transaction', 'read', 'table')),
})

/**
 * Reports spans and metrics to OpenTelemetry, carries the trace context in messages, and hides Holdfast's polling from
 * traces. Call it once, after the SDK has started and before background parts start.
 * @throws CONFIG_INVALID
 */
export function instrument(api: OpenTelemetryApiLike, options: InstrumentOptions = {}): Instrumentation {
  checkArguments(
    'instrument',
    hasMethods('api', api, 'the whole module @opentelemetry/api', 'createContextKey'),
  )
  const { store, ...limits } = resolveOptions('instrument', Options, options)
  const whole = api as Api
  const onError = (error: unknown): void => whole.diag.error('holdfast could not record a call', error)
  const stops = [recordSpans(whole, onError), recordMetrics(whole, onError)]
  if (store !== undefined) stops.push(reportGauges(whole, new StoreGauges(store, limits)))
  const close = (): void => {
    for (const stop of stops) stop()
  }
  return { close, [Symbol.dispose]: close }
}
