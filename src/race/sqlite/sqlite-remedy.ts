import type { RaceAnomaly } from '../anomaly.ts'

const IMMEDIATE =
  'BEGIN IMMEDIATE before the first read, so that writers take turns (SQLite has no row locks)'

/**
 * Returns the advice for an anomaly. SQLite transactions are serializable, so most races come from statements
 * that do not share a transaction.
 */
export function sqliteRemedy(anomaly: RaceAnomaly): string {
  switch (anomaly) {
    case 'deadlock':
      return 'ordered locking: make every task lock the files in the same order, or retry the task on SQLITE_BUSY'
    case 'check-then-insert':
      return `a unique constraint with INSERT … ON CONFLICT, or ${IMMEDIATE}`
    case 'phantom':
      return `${IMMEDIATE}, or one INSERT … SELECT … WHERE that counts and inserts`
    default:
      return `${IMMEDIATE}, or one statement that reads and writes`
  }
}
