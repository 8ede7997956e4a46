import type { Race } from '../../race/index.ts'

interface RaceClient {
  readonly port?: unknown
  emit(event: string | symbol, ...args: unknown[]): boolean
  end(): Promise<void>
}

/** The part of pg's Pool that the command calls. */
export interface RacePool {
  readonly options: Readonly<Record<string, unknown>>
  readonly Client: {
    new (options: object): RaceClient
    readonly prototype: RaceClient
  }
  end(): Promise<void>
  /** The open clients. This field is private to pg, so some versions may not have it. */
  readonly _clients?: readonly RaceClient[]
}

/** Returns the test's pg Pool, if it has one. */
export function findRacePool({ definition: { store } }: Race): RacePool | undefined {
  const pool = store as Partial<RacePool> | undefined
  return typeof pool?.Client === 'function' && pool.options !== undefined ? (pool as RacePool) : undefined
}
