import * as v from 'valibot'
import { checkArguments, hasMethods } from '../../core/validation/arguments.ts'
import { objectWith, resolveOptions } from '../../core/validation/option-schemas.ts'
import type { Store } from '../../store/store.ts'
import { type MetricsOptions, MetricsSchema, StoreGauges } from '../prometheus/store-gauges.ts'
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
  /** If set, reports this store's gauges, such as backlog and lag. The other options apply to the gauges. */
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
 * Reports spans and metrics to OpenTelemetry, propagates the trace context in messages, and hides Holdfast's
 * polling from traces. Call it once, after the SDK has started and before background parts start.
 * @throws CONFIG_INVALID
 */
export function instrument(api: OpenTelemetryApiLike, options: InstrumentOptions = {}): Instrumentation {
  checkArguments(
    'instrument',
    hasMethods('api', api, 'the whole module @opentelemetry/api', 'createContextKey'),
  )
  const { store, ...limits } = resolveOptions('instrument', Options, options)
  const otel = api as Api
  const onError = (error: unknown): void => otel.diag.error('holdfast could not record a call', error)
  const stops = [recordSpans(otel, onError), recordMetrics(otel, onError)]
  if (store !== undefined) stops.push(reportGauges(otel, new StoreGauges(store, limits)))
  const close = (): void => {
    for (const stop of stops) stop()
  }
  return { close, [Symbol.dispose]: close }
}
