/** The input of the scheduler, and its record of a schedule. */
import { errorText, toInspectable } from 'holdfast/internal'
import { writesOrCommits } from '../../sql/analyze.ts'
import { isDatabaseRefusal } from '../refusal.ts'
import type { LeftState, Op, Step, Task } from './task.ts'

/**
 * Returns the task that takes the next step, or undefined if the wanted task is not ready.
 * @param last the task that took the previous step
 * @param at the number of choices made so far
 * @param unended the tasks that have not ended or still have a statement to send
 */
export type Choose = (
  ready: readonly number[],
  last: number | undefined,
  at: number,
  unended: readonly number[],
) => number | undefined

export interface WaitEdge {
  readonly task: string
  readonly waitsFor: readonly string[]
  readonly statement: string
}

/** The effect of choosing one task to take the next step. */
export interface Transition {
  /** The operation that was sent. Undefined if this choice only started the task. */
  readonly op: Op | undefined
  /** True if a lock wait ended, a timeout fired or a deadlock occurred right after this step. */
  readonly affectedOthers: boolean
}

/** The record of one executed schedule. */
export interface Run {
  readonly choices: readonly number[]
  /** For each choice, the tasks that were ready. */
  readonly ready: readonly (readonly number[])[]
  /** One entry for each choice. */
  readonly transitions: readonly Transition[]
  readonly steps: readonly Step[]
  readonly results: readonly ({ readonly value: unknown } | { readonly error: unknown })[]
  readonly deadlock: readonly WaitEdge[] | undefined
  /** The latest time on any task's clock at the end of the run. */
  readonly endMs: number
  /** True if a task asked `Date` for the time. */
  readonly hasReadDate: boolean
  /** For each task, the last refusal by the database, such as a unique violation. See `Task.refusal`. */
  readonly refusals: readonly unknown[]
  /** For each task, whether it released a connection in the middle of a transaction. See `Task.leftOpen`. */
  readonly leftOpen: readonly (Task['leftOpen'] | undefined)[]
  /** For each task, the locks and settings that it left in a pool. `PgBackend.settle` may add entries. */
  readonly leftStates: readonly (readonly LeftState[])[]
  /** For each task, the servers that it contacted outside the scheduler's control. */
  readonly outside: readonly (readonly string[])[]
}

/** Records a reply in its step and its task, and settles the promise that the task awaits. */
export function recordAndSettle(task: Task, op: Op, step: Step, answer: NonNullable<Op['answer']>): void {
  if ('error' in answer) {
    step.error = textWithCode(answer.error)
    if (op.kind === 'statement') {
      task.databaseError = answer.error
      task.refusal = isDatabaseRefusal(answer.error) ? answer.error : undefined
    }
    op.reject(answer.error)
  } else {
    if (op.kind === 'statement') {
      step.result = stepResultOf(answer.value)
      // A successful write or COMMIT clears the earlier refusal. The COMMIT of a failed transaction does
      // not count, because the server rolls back instead.
      if (task.databaseError !== undefined && writesOrCommits(op.text) && step.result?.command !== 'ROLLBACK')
        task.clearErrors()
    }
    op.resolve(answer.value)
  }
}

function textWithCode(thrown: unknown): string {
  const { code } = (toInspectable(thrown) ?? {}) as { code?: unknown }
  return typeof code === 'string' ? `${code} ${errorText(thrown)}` : errorText(thrown)
}

// biome-ignore lint/suspicious/noExplicitAny: the driver returns an array for a multi-statement query
function stepResultOf(value: any): Step['result'] {
  const result = Array.isArray(value) ? value.at(-1) : value
  return { command: result?.command, rowCount: result?.rowCount, rows: (result?.rows ?? []).slice(0, 5) }
}
