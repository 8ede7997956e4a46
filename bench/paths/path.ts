import type { Sample } from '../lib/report.ts'

export interface Result extends Sample {
  /** The target. */
  readonly max: number
}

export interface EmptyDatabase {
  /** Leads through the proxy that counts. */
  readonly url: string
  readonly directUrl: string
  tripsOf(work: () => PromiseLike<unknown>): Promise<number>
}

export type Path = (database: EmptyDatabase) => Promise<Result[]>
