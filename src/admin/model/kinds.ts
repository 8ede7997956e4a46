/** Formats the labels and statistics of a kind, for both the studio and the command line. */
import { printAge } from '../../core/text/print-age.ts'
import type { Lag } from './lag.ts'
import type { Backlog, WorkerView } from './work.ts'
import type { WorkType } from './work-items.ts'

/** What one item of each type is called. */
export const NOUNS: Readonly<Record<WorkType, string>> = { job: 'job', saga: 'saga', schedule: 'run' }

/** Returns the lags of one kind, in their given order. */
export function lagsOf({ type, name, group, topic }: WorkerView, lags: readonly Lag[]): Lag[] {
  return lags.filter((lag) =>
    type === 'consumer'
      ? lag.kind === 'consumer' && lag.name === group && lag.topic === topic
      : lag.name === name && (lag.kind === 'work' || (lag.kind === 'schedule' && type === 'schedule')),
  )
}

/**
 * Describes a kind's limits with phrases such as `2 per key`. Omits the limit per worker if the limit across
 * all workers is always reached first.
 */
export function describeLimits({ limits }: WorkerView): string[] {
  const {
    concurrency = Infinity,
    concurrencyPerKey,
    ordered,
    concurrencyPerWorker = Infinity,
    rate,
    ratePerKey,
  } = limits
  return [
    concurrency < Infinity && `${concurrency} at once`,
    ordered === true && 'ordered by key',
    concurrencyPerKey !== undefined &&
      (concurrencyPerKey === 'varies' ? 'concurrency varies by key' : `${concurrencyPerKey} per key`),
    concurrencyPerWorker < concurrency && `${concurrencyPerWorker} per worker`,
    rate !== undefined && `${rate.limit} per ${printAge(rate.perMs)}`,
    ratePerKey !== undefined &&
      (ratePerKey.limit === 'varies'
        ? 'rate varies by key'
        : `${ratePerKey.limit} per ${printAge(ratePerKey.perMs)} and key`),
  ].filter((phrase) => phrase !== false)
}

/** Describes the trend of a backlog, such as `gone in 12 min`. Returns undefined if that is not known yet. */
export function describeTrend({ changePerMinute, clearedInMs }: Backlog): string | undefined {
  if (clearedInMs !== null) return `gone in ${printAge(clearedInMs)}`
  if (changePerMinute === null) return undefined
  return changePerMinute > 0 ? 'growing' : 'unchanged'
}
