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
 * An immediate that is scheduled from an immediate runs only in the next turn. But the work runner batches
 * its claims and journal writes per turn, so one transaction per turn would double the commits of a job. So
 * several immediates are scheduled in advance for the same turn, which is called a *round*. Each lets one
 * waiting transaction begin, until the round has lasted `ROUND_MS`.
 */
import timers from 'node:timers/promises'
import type { Dialect } from '../sql/dialect.ts'

const ROUND_MS = 10
const COLLECT_MS = 100
/**
 * The limits on how many immediates are scheduled for one turn of the event loop. Unused ones cost time, so
 * only a few more are scheduled than recent turns have needed.
 */
const IMMEDIATES = { min: 2, max: 256 }

/**
 * `batchPauseMs` is 0 while SQLite transactions take less than `fromShare` of the process's time, and reaches
 * `maxMs` if they take all of it.
 */
const BATCH_PAUSE = { fromShare: 0.2, maxMs: 200 }
/**
 * The share of time spent in SQLite transactions is an exponential moving average with this time constant.
 */
const DECAY_MS = 200

const waiting: (() => void)[] = []
let immediates = IMMEDIATES.min
let hasRound = false
let busy = { share: 0, atMs: 0 }

/** Resolves when no other promise is ready to run. Call it after every other wait, directly before BEGIN. */
export function ownCallback(): Promise<void> {
  if (!hasRound) scheduleRound()
  return new Promise((resolve) => waiting.push(resolve))
}

/**
 * Like `setImmediate`, for code that collects the work of one turn of the event loop. While `expectsMore`
 * returns true, it waits up to `COLLECT_MS` for the transactions that did not get to run in that turn.
 * Otherwise a slow disk would cause small batches, and so even more commits.
 */
export function afterTurn(callback: () => void, expectsMore: () => boolean): void {
  const untilMs = performance.now() + COLLECT_MS
  const check = (): void => {
    if (waiting.length > 0 && performance.now() < untilMs && expectsMore()) setImmediate(check)
    else callback()
  }
  setImmediate(check)
}

/**
 * Returns the minimum interval between two batches of a relay or the queue's loop, if there is no backlog.
 * The interval is 0 unless SQLite transactions keep this process busy. Without it, such a loop would run in
 * every turn of the event loop with only a message or two, and would cost more than the application's own
 * work.
 */
export function batchPauseMs({ singleWriter }: Pick<Dialect, 'singleWriter'>): number {
  if (!singleWriter) return 0
  const { fromShare, maxMs } = BATCH_PAUSE
  return (maxMs * Math.max(0, busyShareAt(performance.now()) - fromShare)) / (1 - fromShare)
}

function busyShareAt(nowMs: number): number {
  return busy.share * Math.exp(-Math.abs(nowMs - busy.atMs) / DECAY_MS)
}

function countAsBusy(fromMs: number): void {
  const atMs = performance.now()
  const busyMs = Math.max(0, atMs - fromMs) // fake timers can set the time back during a round
  busy = { share: busyShareAt(atMs) + 1 - Math.exp(-busyMs / DECAY_MS), atMs }
}

function scheduleRound(): void {
  let left = immediates
  let used = 0
  let beganAtMs: number | undefined
  const admitOne = (): void => {
    if (waiting.length > 0 && (beganAtMs === undefined || performance.now() < beganAtMs + ROUND_MS)) {
      beganAtMs ??= performance.now()
      used += 1
      waiting.shift()?.()
    }
    if (--left > 0) return
    if (beganAtMs !== undefined) countAsBusy(beganAtMs)
    const wanted = used === immediates ? 2 * used : Math.max(used + 1, Math.floor(immediates * 0.9))
    immediates = Math.min(IMMEDIATES.max, Math.max(IMMEDIATES.min, wanted))
    hasRound = false
    if (waiting.length > 0) scheduleRound()
  }
  hasRound = true
  // Use `scheduler.yield`, because the fake timers of a test replace every `setImmediate`, even the one in
  // `node:timers/promises`.
  for (let n = 0; n < left; n++) void timers.scheduler.yield().then(admitOne)
}
