import type { BatchObservableResult } from '@opentelemetry/api'
import { type Observers, observe } from '../observe.ts'
import { DURATION_BUCKETS, latenciesOf, lockOutcomeOf, WAIT_BUCKETS } from '../prometheus/measures.ts'
import { GAUGES, type Gauge } from '../prometheus/sources.ts'
import type { Gauges } from '../prometheus/store-gauges.ts'
import { type Api, errorType, messaging, processing, sendOutcome } from './conventions.ts'

/** Records counters and histograms for traced calls. Returns a function that unsubscribes. */
export function recordMetrics(api: Api, onError: (error: unknown) => void): () => void {
  const meter = api.metrics.getMeter('holdfast')
  const histogram = (name: string, explicitBucketBoundaries: number[]) =>
    meter.createHistogram(name, { unit: 's', advice: { explicitBucketBoundaries } })
  const sent = meter.createCounter('messaging.client.sent.messages', { unit: '{message}' })
  const consumed = meter.createCounter('messaging.client.consumed.messages', { unit: '{message}' })
  const sending = histogram('messaging.client.operation.duration', DURATION_BUCKETS)
  const handling = histogram('messaging.process.duration', DURATION_BUCKETS)
  const latency = histogram('holdfast.message.latency', WAIT_BUCKETS)
  const steps = histogram('holdfast.work.attempt.duration', WAIT_BUCKETS)
  const waits = histogram('holdfast.lock.wait', WAIT_BUCKETS)
  const observers: Observers = {
    'holdfast:relay': (call) => (seconds) => {
      for (const [i, { topic }] of call.messages.entries()) {
        const attributes = { ...messaging('send', topic, call.broker), ...errorType(sendOutcome(call, i)) }
        sent.add(1, attributes)
        sending.record(seconds, attributes)
      }
    },
    'holdfast:handle': (call) => (seconds) => {
      const attributes = { ...processing(call), ...errorType(call) }
      consumed.add(call.messages.length, attributes)
      handling.record(seconds, attributes)
      for (const value of latenciesOf(call)) latency.record(value, attributes)
    },
    'holdfast:work:attempt': (call) => (seconds) =>
      steps.record(seconds, {
        'holdfast.work.name': call.name,
        'holdfast.work.phase': call.phase,
        ...errorType(call),
      }),
    'holdfast:lock': (call) => (seconds) =>
      waits.record(seconds, {
        'holdfast.lock.engine': call.engine,
        'holdfast.lock.mode': call.mode,
        'holdfast.lock.outcome': lockOutcomeOf(call),
      }),
  }
  return observe(observers, onError)
}

/** Reads the gauges whenever the SDK collects metrics. Returns a function that unsubscribes. */
export function reportGauges(api: Api, gauges: Gauges): () => void {
  const meter = api.metrics.getMeter('holdfast')
  const instruments = new Map(
    Object.values<Gauge>(GAUGES).map((gauge) => [
      gauge,
      meter.createObservableGauge(gauge.name, { description: gauge.help, unit: gauge.unit ?? '' }),
    ]),
  )
  const collect = async (result: BatchObservableResult): Promise<void> => {
    for (const { gauge, labels, value } of await gauges.read()) {
      const instrument = instruments.get(gauge)
      if (instrument !== undefined) result.observe(instrument, value, labels)
    }
  }
  meter.addBatchObservableCallback(collect, [...instruments.values()])
  return () => meter.removeBatchObservableCallback(collect, [...instruments.values()])
}
