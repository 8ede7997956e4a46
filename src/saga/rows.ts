/** The rows of the journal, and the values on which all processes agree. */
import { createHash, randomInt } from 'node:crypto'

/** The maximum length of a saga's id. With its incarnation it fits into the 400 characters that participants accept. */
export const SAGA_ID_LENGTH_MAX = 380

/** The sagas of one name are spread over this number of partitions. One runner at a time holds a partition. */
export const SAGA_PARTITIONS = 16

/** The scope of the leases. Each saga has its own, so that only runners that know the saga compete for its partitions. */
export function scopeOf(name: string): string {
  return `saga/${name}`
}

export function partitionsOf(name: string): string[] {
  return Array.from({ length: SAGA_PARTITIONS }, (_, i) => `${name}/${i}`)
}

export function scopeOfPartition(partition: string): string {
  return scopeOf(partition.slice(0, partition.lastIndexOf('/')))
}

/**
 * `running`: the code runs, or waits. `undoing`: the saga compensates. `stuck`: an operator must decide. `completed`, `failed`
 * (compensated after an error) and `cancelled` (compensated on request or after its time) are final.
 */
export type SagaState = 'running' | 'undoing' | 'stuck' | 'completed' | 'failed' | 'cancelled'

export type CallKind =
  | 'step'
  | 'transaction'
  | 'two-phase'
  | 'http'
  | 'thrift'
  | 'tcc'
  | 'pivot'
  | 'message'
  | 'child'
  | 'sleep'
  | 'receive'
  | 'all'
  | 'race'
  | 'patch'
  /** The decision of the saga to compensate, with its cause. */
  | 'compensate'
  /** The decision of the saga to confirm what it tried. */
  | 'confirm'

/** A row only moves to a higher stage. */
export const STAGE = {
  /** The call may have its effect. */
  begun: 0,
  /** The outcome is recorded, and no attempt at the call begins any more. */
  settled: 1,
  compensated: 2,
  confirmed: 3,
} as const
export type Stage = (typeof STAGE)[keyof typeof STAGE]

/**
 * One call of a saga's code. The row is durable before the call can have an effect, except for a transaction on the journal's
 * store, whose row commits with its effect.
 */
export interface CallRow {
  /** The branch and the number of the call, such as `2` or `book/flight/0`. */
  readonly position: string
  /** Calls are numbered in the order in which they begin. Compensation runs in the reverse order. */
  readonly beginOrder: number
  readonly stage: Stage
  readonly kind: CallKind
  /** The name with those of its branches: `book/flight/reserve`. */
  readonly step: string
  /** The hash of the declared input. For a received signal: its key. */
  readonly inputHash: string | null
  /** How many ids and random numbers the branch had drawn before the call. */
  readonly idsDrawn: number
  /**
   * `refused`: the call has no effect. `failed`: it may have its effect. While the call is in stage `begun`, `failed` means that
   * an earlier attempt may have had its effect.
   */
  readonly outcome: 'done' | 'refused' | 'failed' | null
  /** JSON. For `all` and `race`: the branch that failed or won first. */
  readonly result: string | null
  /** The last error of the present stage, or the error with which the call failed. */
  readonly error: string | null
  /** Failed attempts of the present stage. */
  readonly attempts: number
  /** Those of them that count towards `attemptsMax`. An unavailable participant does not. */
  readonly failures: number
  /** The time of the next attempt, or the end of a wait. */
  readonly dueAtMs: number | null
  readonly beganAtMs: number
  readonly settledAtMs: number | null
  /** When the call was compensated or confirmed. */
  readonly finishedAtMs: number | null
  /** The name of the saga for participants, if another saga made the call and this one continues it. */
  readonly caller: string | null
}

/** The saga's row as a runner needs it. */
export interface SagaRow {
  readonly id: string
  /** Distinguishes this saga from an earlier one with the same id. */
  readonly incarnation: number
  readonly name: string
  readonly partition: string
  readonly state: SagaState
  readonly cancel: boolean
  /** How often in a row a runner ended, or lost its lease, while it had the saga in memory. */
  readonly crashes: number
  readonly priority: number
  readonly startedAtMs: number
  readonly deadlineAtMs: number | null
  readonly parentId: string | null
  readonly flowKey: string | null
  readonly input: string | null
  /** The saga that this one continues. Its name is the seed of ids and random numbers. */
  readonly continues: string | null
}

export interface NewSaga {
  readonly id: string
  readonly incarnation: number
  readonly name: string
  readonly partition: string
  /** The epoch of the runner that has the saga in memory, or null. */
  readonly heldEpoch: bigint | null
  readonly priority: number
  /** Null: the time at which the store inserts the row. */
  readonly startedAtMs: number | null
  readonly afterMs: number
  readonly timeoutMs: number | null
  readonly parentId: string | null
  readonly parentIncarnation: number | null
  readonly flowKey: string | null
  readonly inputHash: string | null
  readonly input: string | null
  readonly continues: string | null
}

/** A change of the saga's own row. */
export interface SagaChange {
  readonly state: SagaState
  /** False if the saga leaves the memory of its runner. */
  readonly held: boolean
  /** When the saga continues by itself; null if it waits for an event. */
  readonly dueAtMs: number | null
  readonly endedAtMs: number | null
  readonly output: string | null
  readonly reason: string | null
}

export function newIncarnation(): number {
  return randomInt(1, 2 ** 48 - 1)
}

/** Not random, so that a child keeps its keys if the store loses its start and the parent starts it again. */
export function incarnationOfChild(parentIncarnation: number, id: string): number {
  return createHash('sha256').update(sagaIdentity(id, parentIncarnation)).digest().readUIntBE(0, 6)
}

/** The saga's name for participants. An id that is used again gets another one. */
export function sagaIdentity(id: string, incarnation: number): string {
  return `${id}~${incarnation.toString(36)}`
}

/** Undefined for a text that has no incarnation. */
export function parseIdentity(
  text: string,
): { readonly id: string; readonly incarnation: number } | undefined {
  const [, id, incarnation] = /^(.*)~([0-9a-z]{1,10})$/s.exec(text) ?? []
  return id === undefined || incarnation === undefined
    ? undefined
    : { id, incarnation: Number.parseInt(incarnation, 36) }
}

/** Whether a new saga may begin immediately. */
export function isReady({ flowKey, afterMs }: NewSaga): boolean {
  return flowKey === null && afterMs === 0
}
