import { type AnyHoldfast, type AnyShards, storesOf } from '../../api/internals.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { type Observers, observe } from '../observe.ts'
import { DURATION_BUCKETS, latenciesOf, lockOutcomeOf, WAIT_BUCKETS } from './measures.ts'
import { printFamily, Registry } from './prometheus.ts'
import { GAUGES, type Gauge } from './sources.ts'
import { gaugesOf, type MetricsOptions, MetricsSchema } from './store-gauges.ts'

export type { MetricsOptions }

export interface Metrics extends Disposable {
  /** Returns Prometheus text. Never rejects: if a query fails or times out, `holdfast_store_up` is 0. */
  (): Promise<string>
  /** The value for the Content-Type header. */
  readonly contentType: string
  /** Stops updating the counters and histograms. */
  close(): void
}

/**
 * Starts collecting metrics, and returns a function that renders them. Counters and histograms cover the
 * whole process. Gauges, such as the backlog, are read from the database of `hf` when you render.
 * With the result of `createShards`, they cover all stores, and have the label `store`.
 *
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * const metrics = createMetrics(hf)
 * app.get('/metrics', async (_, response) => response.type(metrics.contentType).send(await metrics()))
 * ```
 */
export function createMetrics(hf: AnyHoldfast | AnyShards, given?: MetricsOptions): Metrics {
  const stores = storesOf('createMetrics', hf)
  const options = resolveOptions('createMetrics', MetricsSchema, given)
  const gauges = gaugesOf(stores, options)
  const registry = new Registry(options.maxSeries)
  const close = observe(countInto(registry), (error) =>
    options.log.warn('could not record a metric', { error }),
  )

  async function metrics(): Promise<string> {
    const samples = await gauges.read()
    const families = Object.values<Gauge>(GAUGES).map((gauge) => {
      const name = gauge.name.replaceAll('.', '_') + (gauge.unit === 's' ? '_seconds' : '')
      return printFamily(
        { name, help: gauge.help, type: 'gauge' },
        samples.filter((sample) => sample.gauge === gauge),
      )
    })
    return families.join('') + registry.print()
  }

  return Object.assign(metrics, {
    contentType: 'text/plain; version=0.0.4; charset=utf-8',
    close,
    [Symbol.dispose]: close,
  })
}

/**
 * Creates the counters and histograms. The names of locks and steps are not used as labels, because they
 * often contain ids and would create too many series.
 */
function countInto(registry: Registry): Observers {
  const relayed = registry.counter(
    'holdfast_relay_attempts_total',
    'Attempts to send a message to the broker.',
  )
  const attempts = registry.counter('holdfast_handler_attempts_total', 'Attempts to handle a message.')
  const duration = registry.histogram(
    'holdfast_handler_duration_seconds',
    'Duration of one handler attempt.',
    DURATION_BUCKETS,
  )
  const latency = registry.histogram(
    'holdfast_message_latency_seconds',
    'Time from publishing a message until it is handled.',
    WAIT_BUCKETS,
  )
  const steps = registry.histogram(
    'holdfast_work_attempt_duration_seconds',
    'Duration of one attempt of a job or a step.',
    WAIT_BUCKETS,
  )
  const waits = registry.histogram(
    'holdfast_lock_wait_seconds',
    'Time spent waiting for a lock.',
    WAIT_BUCKETS,
  )
  return {
    'holdfast:relay': (call) => () => {
      for (const [i, { topic }] of call.messages.entries())
        relayed({ outbox: call.outbox, topic, outcome: call.result?.[i]?.kind ?? 'failed' })
    },
    'holdfast:handle': (call) => (seconds) => {
      const { topic, group, messages, result } = call
      // Create all three series early, even with the value 0. The Prometheus function `rate` would miss the
      // first increase if a series started at 1.
      attempts({ topic, group, outcome: 'handled' }, result?.handled ?? 0)
      attempts({ topic, group, outcome: 'duplicate' }, result?.duplicates ?? 0)
      attempts({ topic, group, outcome: 'failed' }, result === undefined ? messages.length : 0)
      if (result?.handled !== 0) duration({ topic, group }, seconds)
      for (const value of latenciesOf(call)) latency({ topic, group }, value)
    },
    'holdfast:work:attempt': (call) => (seconds) =>
      steps({ name: call.name, phase: call.phase, outcome: 'error' in call ? 'failed' : 'done' }, seconds),
    'holdfast:lock': (call) => (seconds) =>
      waits({ engine: call.engine, mode: call.mode, outcome: lockOutcomeOf(call) }, seconds),
  }
}
