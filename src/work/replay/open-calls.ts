/**
 * A saga's function can return while a step, a message or a child is *open*: the code has not received its
 * outcome. The code may have forgotten to await the call, or it may have abandoned the call on purpose, as
 * after `Promise.race`. Both look the same. Finishing the call could be wrong: it might charge a card after
 * the saga has fallen back to an invoice. Dropping the call could be wrong too: an email might never be sent.
 * So the saga becomes stuck. The loser of a race counts as open even if it has succeeded since, because the
 * code has ignored that. See promises/race-losers.ts.
 *
 * If an operator skips the call, `skip` writes a row of the kind `given-up` for the call. The next replay
 * aborts that call when the function returns, and compensates it if its outcome is unknown.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import { sql } from '../../store/sql/sql.ts'
import { givenUpPosition } from '../rows/rows.ts'
import type { WorkRun } from './work-run.ts'

/**
 * The `reason` of a stuck saga lists at most this many open calls. Once an operator has skipped them, the
 * saga becomes stuck on the next ones.
 */
const LISTED_MAX = 100

/**
 * Call it when the saga's function has returned. Lets the attempts in flight end, and makes the saga stuck if
 * a call is open. No further attempt begins meanwhile, because the saga's `Timeline` is closed and admits no
 * new attempts.
 */
export async function refuseOpenCalls(run: WorkRun): Promise<void> {
  const { promises } = run.sagaCalls
  const openCalls = (): string[] =>
    [...promises.open, ...promises.ignoredLosers].filter((step) => !isGivenUp(run, step))
  if (openCalls().length === 0) return
  // Wait briefly, because an open call may be about to finish without an attempt: it may be invalid, or the
  // replay may be about to deliver its recorded outcome.
  await run.activity.quiet()
  const open = openCalls()
  if (open.length === 0 || run.over || run.cancellation.cause !== undefined || !run.replay.checkReplayed(''))
    return
  if (run.row.deadlineAtMs !== null)
    run.addStatement((tx) =>
      tx.execute(sql`
        update ${tx.store.table('work')}
        set deadline_at_ms = null
        where id = ${run.id}`),
    )
  run.stuck(new HoldfastError('SAGA_CALLS_OPEN', { calls: open }), { openCalls: open.slice(0, LISTED_MAX) })
}

export function isGivenUp(run: WorkRun, step: string): boolean {
  return run.calls.get(givenUpPosition(step)) !== undefined
}

/**
 * The error that a call throws if an operator has skipped it as an open call, and a later version of the code
 * awaits it after all.
 */
export function givenUpError(): Error {
  return new Error('an operator has abandoned this call')
}
