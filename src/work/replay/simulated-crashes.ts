/**
 * Implements the `alwaysReplay` option for jobs. It interrupts a job's function where a crash would hurt:
 * after each transaction that commits, and once after the function returns. The retry loop then calls the
 * function again at once, without counting an attempt.
 *
 * Holdfast cannot see some mistakes in a job: naming transactions by their index in a list that shrinks,
 * passing a value between transactions through a variable, or writing outside its transactions. With these
 * interruptions, the application's own test finds too many or too few effects.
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

/**
 * Only this many commits of a job are followed by a simulated crash. Otherwise a job whose transaction names
 * keep changing would never reach its end.
 */
const COMMITS_MAX = 100
/**
 * If a job's function has returned this many times and still commits transactions under new names, the names
 * evidently change with each attempt, and the job fails.
 */
const ENDS_MAX = 3

interface Progress {
  commits: number
  ends: number
}

/**
 * The progress of each run, by the position of the call. The job's function and its `onFailure` are counted
 * separately.
 */
const progressOf = new WeakMap<WorkRun, Map<string, Progress>>()

/**
 * Calls `work`, and rejects with `SimulatedCrash` at each point of interruption. As after a real crash, the
 * interrupted code never continues, so it runs no `catch` or `finally`.
 */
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
