export interface PipelineArguments {
  readonly kind: 'sqlite' | 'postgres'
  /** The folder of the SQLite files, or the PostgreSQL URL. */
  readonly at: string
  /** The number of this run. Order ids include it, so that each run places new orders. */
  readonly run: number
  /** How long to wait until all orders are settled. Default 120,000. */
  readonly deadlineMs?: number
  /** A mechanism to disable, to show that the guarantee depends on it. */
  readonly without?: 'idempotency record' | 'ack after commit' | 'outbox'
}

export interface PipelineReport {
  readonly settledEverything: boolean
  readonly hits: readonly (readonly [name: string, count: number])[]
}

export const ORDERS_PER_RUN = 6
