import type { Anomalies } from '../audit/audit.ts'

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
  'lose-answer': 'broker replies lost',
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
