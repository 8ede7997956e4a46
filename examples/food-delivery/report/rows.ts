import type { Anomalies } from '../audit/audit.ts'
import type { RunResult } from '../run/run.ts'

/** The labels of the anomalies, in display order. */
export const ANOMALY_ROWS: readonly (readonly [keyof Anomalies, string])[] = [
  ['moneyCreatedOrLost', 'money created or lost (accounts)'],
  ['dishesOversold', 'dishes oversold (portions)'],
  ['stockMiscounted', 'stock miscounted (dishes)'],
  ['chargedTwice', 'orders charged twice'],
  ['outdatedPrice', 'accepted at an outdated price'],
  ['eventsLost', 'events lost'],
  ['halfDone', 'orders half done'],
  ['servicesDisagree', 'orders on which services disagree'],
]

export const FAULT_LABELS: Readonly<Record<string, string>> = {
  kill: 'processes killed',
  pause: 'processes paused',
  duplicate: 'messages duplicated',
  delay: 'messages delayed',
  reorder: 'messages reordered',
  'lose-response': 'broker replies lost',
  'http-answer': 'HTTP responses lost',
  commit: 'commits with unknown outcome',
}

export function totalAnomalies<Kind extends string>(anomalies: Readonly<Record<Kind, number>>): number {
  return Object.values<number>(anomalies).reduce((sum, count) => sum + count, 0)
}

export function formatAnomalyCount(count: number): string {
  if (count === 0) return 'no anomalies'
  return count === 1 ? '1 anomaly' : `${count} anomalies`
}

/** Explains the difference in latency, if both versions ran and Holdfast's orders took longer. */
export function latencyNote(runs: readonly RunResult[]): string | undefined {
  const medianOf = (mode: RunResult['mode']) => runs.find((run) => run.mode === mode)?.p50Ms ?? undefined
  const naiveMs = medianOf('naive')
  const holdfastMs = medianOf('holdfast')
  if (naiveMs === undefined || holdfastMs === undefined || holdfastMs <= naiveMs) return undefined
  return (
    'Only finished orders count towards latency. When a service is killed, the naive version loses the events that it was handling, ' +
    'so those orders never finish. Holdfast waits for the leases of the killed process to expire, and then completes them. ' +
    'It also does more work per order, because each event passes through an outbox and an inbox, and all services share one machine.'
  )
}
