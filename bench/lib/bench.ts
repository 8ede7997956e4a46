import type { BenchResult } from './report.ts'

/** A benchmark measures in several rounds and reports which targets it met. */
export interface Bench {
  /** Set when no database is needed: `serverUrl` is then empty. */
  readonly withoutServer?: true
  run(options: BenchOptions): Promise<BenchResult>
}

export interface BenchOptions {
  /** A PostgreSQL server with default durability. Each measurement creates its own database. */
  readonly serverUrl: string
  readonly rounds: number
  /** Multiplies durations and counts. Use 1 for a full run and 0.1 for a smoke test. */
  readonly scale: number
  /** Selects the metrics whose name contains this text. */
  readonly only: string | undefined
  readonly progress: (text: string) => void
}
