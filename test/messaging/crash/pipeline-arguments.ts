/** With `queue`, both services share a database and its queue. With `broker`, each has its own database. */
export type Route = 'queue' | 'broker'
export type Database = 'shop' | 'pay' | 'broker'

export interface Place {
  readonly kind: 'sqlite' | 'postgres'
  readonly route: Route
  /** The folder of the SQLite files, or the PostgreSQL URL. On PostgreSQL, each database is a schema. */
  readonly at: string
}

export interface PipelineArguments extends Place {
  /** The number of this run. Order ids include it, so that each run places new orders. */
  readonly run: number
  /** A mechanism to disable, to show that the guarantee depends on it. Needs the route `broker`. */
  readonly without?: 'idempotency record' | 'ack after commit' | 'outbox'
}

export interface PipelineReport {
  readonly hits: readonly (readonly [name: string, count: number])[]
}

export const ORDERS_PER_ROUND = 6

export function databasesOf(route: Route): Database[] {
  return route === 'queue' ? ['shop'] : ['shop', 'pay', 'broker']
}

/** Returns the name of one of Holdfast's tables in SQL. */
export function tableIn({ kind }: Place, database: Database, table: string): string {
  return `${kind === 'postgres' ? `${database}.` : ''}holdfast_${table}`
}

/** The tables that must be empty when all orders are settled. */
export const WORK_TABLES = [
  'outbox',
  'outbox_parked',
  'outbox_later',
  'queue_pending',
  'queue_message',
  'inbox_parked',
  'inbox_attempt',
  'dead_letter',
]
