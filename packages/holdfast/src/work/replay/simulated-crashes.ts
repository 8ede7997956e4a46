/**
 * The option `alwaysReplay`, for jobs. It interrupts a job's function where a crash would hurt: after each transaction that
 * commits, and once after its end. The retry loop then calls the function again at once, and counts no attempt.
 *
 * Holdfast cannot see that a job numbers its names over a shrinking list, passes a value through a variable, or writes outside
 * its transactions. With these interruptions, the application's own test finds too many or too few effects.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import type { CallRow } from '../rows/rows.ts'
import { never } from './active-calls.ts'
import type { WorkRun } from './work-run.ts'

/** The function `transaction` of a job's context. */
export type Begin = (name: string, work: (tx: unknown) => unknown, options?: unknown) => Promise<unknown>

export class SimulatedCrash extends Error {
  override readonly message = 'alwaysReplay has interrupted the attempt'
}

/** Later transactions cause no interruption. A job whose names keep changing would otherwise never reach its end. */
const COMMITS_MAX = 100
/** A job that has reached its end this often, and still commits under new names, does not repeat its names. */
const ENDS_MAX = 3

interface Progress {
  commits: number
  ends: number
}

/** By the position of the call, because `onFailure` is interrupted separately. */
const progressOf = new WeakMap<WorkRun, Map<string, Progress>>()

/** Calls `work` like a process that crashes. Its code gets no further outcome, and so runs no `catch` or `finally`. */
export function withSimulatedCrashes(
  run: WorkRun,
  { position }: CallRow,
  begin: Begin,
  work: (transaction: Begin) => unknown,
): Promise<unknown> {
  const byCall = progressOf.get(run) ?? new Map<string, Progress>()
  const progress = byCall.get(position) ?? { commits: 0, ends: 0 }
  progressOf.set(run, byCall.set(position, progress))
  let state: 'running' | 'crashed' | 'ended' = 'running'
  let lastCommitted: string | undefined

  return new Promise((resolve, reject) => {
    function crash(): void {
      state = 'crashed'
      reject(new SimulatedCrash())
    }
    function onCommitted(name: string): void {
      lastCommitted = name
      if (state === 'running' && ++progress.commits <= COMMITS_MAX) crash()
    }
    const transaction: Begin = async (name, inner, options) => {
      if (state === 'crashed') return never()
      let hasRun = false
      const noted = (tx: unknown): unknown => {
        hasRun = true
        return inner(tx)
      }
      const committed = begin(name, typeof inner === 'function' ? noted : inner, options)
      await committed.then(
        () => hasRun && onCommitted(name),
        () => {},
      )
      return (state as string) === 'crashed' ? never() : committed
    }
    function onReturned(result: unknown): void {
      if (state === 'crashed') return
      state = 'ended'
      progress.ends += 1
      if (progress.ends > 1 && lastCommitted === undefined) resolve(result)
      else if (progress.ends > ENDS_MAX) reject(changingNames(run, lastCommitted))
      else crash()
    }
    function onThrown(error: unknown): void {
      if (state === 'running') state = 'ended'
      reject(error)
    }
    ;(async () => work(transaction))().then(onReturned, onThrown)
  })
}

function changingNames({ row }: WorkRun, example: string | undefined): Error {
  const problem =
    `its transactions have new names in each attempt, such as "${example}", so a crash would repeat them; ` +
    "put the item's id into each name, and no time or random value"
  return new HoldfastError('CONFIG_INVALID', { subject: `job "${row.name}"`, problems: [problem] })
}
