/**
 * The one place where Holdfast yields to the event loop for SQLite. Every transaction waits here before its BEGIN.
 *
 * The drivers are synchronous, so an awaited statement resolves without a turn of the event loop. That causes two problems:
 *
 * 1. A loop of transactions lets no timer and no request run until it ends.
 * 2. Other promises run between two statements, while the transaction holds the write lock. If one of them writes on the
 *    application's own connection, its driver blocks the process, and the transaction cannot release the lock.
 *
 * Node runs all ready promises after each immediate. A transaction that begins in its own immediate therefore runs
 * alone until it ends, unless it awaits something other than its statements.
 *
 * An immediate that is scheduled from an immediate runs only in the next turn. But the work runner collects its claims and its
 * journal by turns, so one transaction per turn would double the commits of a job. Immediates are therefore scheduled ahead, in a
 * *round*. Each admits one waiting transaction, until the round has lasted `ROUND_MS`.
 */
import timers from 'node:timers/promises'

const ROUND_MS = 10
const COLLECT_MS = 100
/** An unused immediate is not free, so a round has only a few more than recent rounds have used. */
const IMMEDIATES = { min: 2, max: 256 }

const waiting: (() => void)[] = []
let immediates = IMMEDIATES.min
let hasRound = false

/** Resolves when no other promise is ready to run. Call it after every other wait, directly before BEGIN. */
export function ownCallback(): Promise<void> {
  if (!hasRound) scheduleRound()
  return new Promise((resolve) => waiting.push(resolve))
}

/**
 * Like `setImmediate`, for code that collects the work of one turn. While `expectsMore`, it waits up to `COLLECT_MS` for the
 * transactions that did not fit into their round. Otherwise a slow disk would cause small batches, and so even more commits.
 */
export function afterTurn(callback: () => void, expectsMore: () => boolean): void {
  const untilMs = performance.now() + COLLECT_MS
  const check = (): void => {
    if (waiting.length > 0 && performance.now() < untilMs && expectsMore()) setImmediate(check)
    else callback()
  }
  setImmediate(check)
}

function scheduleRound(): void {
  let left = immediates
  let used = 0
  let endsAtMs: number | undefined
  const admitOne = (): void => {
    if (waiting.length > 0 && (endsAtMs === undefined || performance.now() < endsAtMs)) {
      endsAtMs ??= performance.now() + ROUND_MS
      used += 1
      waiting.shift()?.()
    }
    if (--left > 0) return
    const wanted = used === immediates ? 2 * used : Math.max(used + 1, Math.floor(immediates * 0.9))
    immediates = Math.min(IMMEDIATES.max, Math.max(IMMEDIATES.min, wanted))
    hasRound = false
    if (waiting.length > 0) scheduleRound()
  }
  hasRound = true
  // Fake timers replace every `setImmediate`, also that of this module, but not `scheduler.yield`.
  for (let n = 0; n < left; n++) void timers.scheduler.yield().then(admitOne)
}
