/** The parameters of one benchmark process, passed as JSON on its command line. */
export interface Job {
  readonly system: 'holdfast' | 'dbos' | 'control'
  readonly url: string
  readonly steps: number
  /** A `waiting` step takes `WAIT_MS`, like a call of another service. */
  readonly kind: 'trivial' | 'row' | 'waiting'
  /** `measure`: runs sagas for a while. `hang`: leaves `count` sagas half done. `recover`: finishes them. */
  readonly mode: 'measure' | 'hang' | 'recover'
  readonly concurrency: number
  /** Sagas run for this long before the measurement, while Node compiles the code and the pools fill. */
  readonly warmUpMs: number
  readonly durationMs: number
  readonly count: number
}

export const WAIT_MS = 100

/** The prepared statement with which every system's steps write their row. */
export function insertRow(sagaId: string, step: number) {
  return {
    name: 'row',
    text: 'insert into business (id, v) values ($1, $2)',
    values: [`${sagaId}/${step}`, 'x'],
  }
}

export interface Answer {
  readonly perSecond: number
  readonly p50Ms: number
  /** The number of finished sagas, including those of the warm-up. */
  readonly done: number
}

/** The adapter for a system under test. `run` runs one saga to completion. */
export interface SagaSystem {
  run(id: string): Promise<unknown>
  /** Starts a saga that stops after its first step until the process is killed. */
  hang(id: string): Promise<unknown>
  /** Resolves when these unfinished sagas have been recovered and have ended. */
  recovered(ids: readonly string[]): Promise<void>
  stop(): Promise<void>
}
