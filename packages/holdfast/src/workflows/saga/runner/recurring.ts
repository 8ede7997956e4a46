/**
 * Starts the runs of schedules, by the store's clock. A run starts in the transaction that locks and advances
 * the schedule's row, so any number of processes can run a schedule.
 *
 * - No run starts while the latest run is unfinished, or while its kind of saga is paused. Afterwards, as after
 *   an outage, only the latest missed tick runs.
 * - During a deploy, processes disagree about the expression. Each adds itself to the row's `runners`, and the
 *   newest version with a live runner applies. If the last writer won, an old process that restarts would undo
 *   the deploy. If both applied, a mailing that was moved would be sent twice.
 * - A runner touches its schedules only while it is live. Otherwise an older version would take them back
 *   each time, and both would apply.
 * - A version begins when it takes over. Its earlier ticks were not missed, so they do not run.
 */
import { isHoldfastError, isPermanent } from '../../../core/errors/errors.ts'
import { CLOCK_TOLERANCE_MS } from '../../../core/time/clock-tolerance.ts'
import { Wakeup } from '../../../core/time/wakeup.ts'
import type { Activity, Life } from '../../../primitives/worker/background.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import { runSteps } from '../../../store/transaction/steps.ts'
import type { AnySaga } from '../definition.ts'
import { TICK_PRIORITY } from '../journal/rows.ts'
import {
  hasOpenRun,
  liveRunners,
  lockSchedule,
  readScheduleRows,
  runIdOf,
  type ScheduleRow,
  type ScheduleRunner,
  type ScheduleVersion,
  writeSchedule,
} from '../journal/schedule-rows.ts'
import { prepareStart, startSteps } from '../start.ts'
import { latestTick, nextTick } from './ticks.ts'

/** A saga that starts on a schedule. Each scheduled time is called a tick. */
export interface Recurring {
  /** The schedule's name, which must be unique in the database. It is the prefix of the sagas' ids. */
  readonly name: string
  /** A cron expression with five or six fields, or a shortcut such as `@daily`. */
  readonly cron: string
  /** An IANA time zone, such as `Europe/Berlin`. Default: UTC. */
  readonly timezone?: string | undefined
  /** The saga receives the tick as its input. */
  readonly saga: AnySaga
  /** True if the saga only runs the schedule's function, as the transaction `run`. */
  readonly isFunction?: boolean
}

interface OwnRunner {
  /** True while the other runners count this one as live. */
  isLive(): boolean
  /** Called when `isReady` becomes true. */
  onReady(): void
}

/** Between ticks, the rows are read once for this many polls of the runner: each second by default. */
const POLLS_PER_READ = 5

/** The schedules of one runner. They share one read. */
export class Schedules {
  /** True once the store knows all schedules of this runner. */
  isReady: boolean
  readonly #store: Store
  readonly #all: readonly OwnSchedule[]
  readonly #intervalMs: number
  readonly #becameLive = new Wakeup()

  constructor(
    store: Store,
    options: { readonly recurring: readonly Recurring[]; readonly pollIntervalMs: number },
    owner: string,
  ) {
    this.#store = store
    this.#all = options.recurring.map((recurring) => new OwnSchedule(store, recurring, owner))
    this.#intervalMs = Math.min(60_000, options.pollIntervalMs * POLLS_PER_READ)
    this.isReady = this.#all.length === 0
  }

  runnerBecameLive(): void {
    this.#becameLive.notify()
  }

  async run(life: Life, runner: OwnRunner): Promise<void> {
    const { clock, stopping } = life
    const names = this.#all.map(({ name }) => name)
    const reading = life.activity('read the schedules')
    const starting = names.map((name) => life.activity(`start a saga for the schedule "${name}"`))
    /** Returns the time at which the work is due again. */
    async function attempt(activity: Activity, work: () => Promise<number>): Promise<number> {
      try {
        const atMs = await work()
        activity.succeeded()
        return atMs
      } catch (error) {
        if (stopping.aborted) return 0
        if (isPermanent(error)) throw error
        return clock.monotonic() + activity.failed(error)
      }
    }
    while (names.length > 0 && !stopping.aborted) {
      if (!runner.isLive()) {
        await this.#becameLive.wait(this.#intervalMs, stopping)
        continue
      }
      const nextAtMs = await attempt(reading, async () => {
        const rows = new Map((await readScheduleRows(this.#store, names)).map((row) => [row.name, row]))
        const readAtMs = clock.monotonic()
        let atMs = readAtMs + this.#intervalMs
        for (const [i, own] of this.#all.entries()) {
          const visit = async () => readAtMs + (await own.visit(rows.get(own.name), stopping))
          atMs = Math.min(atMs, await attempt(starting[i] as Activity, visit))
        }
        if (!this.isReady) {
          this.isReady = true
          runner.onReady()
        }
        return atMs
      })
      await clock.sleep(Math.max(1, nextAtMs - clock.monotonic()), stopping).catch(() => {})
    }
  }
}

/** Returns the input of the run that a process with this definition must start now, if any. */
export function dueRun(recurring: Recurring, row: ScheduleRow): Date | undefined {
  if (!isSameVersion(versionOf(recurring), row) || row.isPaused || hasOpenRun(row)) return undefined
  return row.requestedAtMs === null ? latestTick(row, row.lastTickMs, row.nowMs) : new Date(row.requestedAtMs)
}

class OwnSchedule {
  readonly name: string
  readonly #store: Store
  readonly #recurring: Recurring
  readonly #me: ScheduleRunner
  /** The time of the last visit. If this version takes over again, it runs a tick that has passed since then. */
  #visitedAtMs: number | undefined
  #next = { afterMs: 0, atMs: 0 }

  constructor(store: Store, recurring: Recurring, owner: string) {
    this.name = recurring.name
    this.#store = store
    this.#recurring = recurring
    this.#me = { ...versionOf(recurring), owner, isFunction: recurring.isFunction }
  }

  /** Advances the schedule if `seen` calls for that. Returns the milliseconds until its next tick. */
  async visit(seen: ScheduleRow | undefined, signal: AbortSignal): Promise<number> {
    const { nowMs } =
      seen === undefined || (await this.#needsWrite(seen))
        ? await this.#store.transaction((tx) => this.#advance(tx), {
            isolation: 'read-committed',
            urgent: true,
            signal,
          })
        : seen
    this.#visitedAtMs = nowMs
    return this.#tickAfter(nowMs) - nowMs
  }

  async #needsWrite(row: ScheduleRow): Promise<boolean> {
    if (!this.#isListed(row)) return true
    if (!isSameVersion(this.#me, row)) return !(await this.#isSuperseded(row))
    if (row.lastTickMs > row.nowMs + CLOCK_TOLERANCE_MS) return true
    const mayBeDue = row.requestedAtMs !== null || this.#tickAfter(row.lastTickMs) <= row.nowMs
    return mayBeDue && dueRun(this.#recurring, row) !== undefined
  }

  async #advance(tx: Transaction): Promise<ScheduleRow> {
    const me = this.#me
    let row = await lockSchedule(tx, this.name, me)
    if (!this.#isListed(row)) {
      const live = await liveRunners(this.#store, row.runners, tx)
      const same = live.findIndex((runner) => isSameVersion(runner, me))
      row = { ...row, runners: live.toSpliced(same < 0 ? live.length : same, 0, me) }
    }
    if (!isSameVersion(me, row) && !(await this.#isSuperseded(row, tx))) {
      const beginsAtMs = hasSameTicks(me, row) ? 0 : (this.#visitedAtMs ?? row.nowMs)
      row = { ...row, ...versionOf(this.#recurring), lastTickMs: Math.max(row.lastTickMs, beginsAtMs) }
    }
    // After the clock was corrected, a value in the future would pause the schedule until that time. Rewind to
    // slightly before now, so that a tick that has just become due is not skipped.
    if (row.lastTickMs > row.nowMs + CLOCK_TOLERANCE_MS)
      row = { ...row, lastTickMs: row.nowMs - CLOCK_TOLERANCE_MS }
    const tick = dueRun(this.#recurring, row)
    if (tick !== undefined) {
      const lastTickMs = row.requestedAtMs === null ? tick.getTime() : row.lastTickMs
      row = {
        ...row,
        lastTickMs,
        requestedAtMs: null,
        run: { id: await this.#start(tx, tick), state: 'running' },
      }
    }
    await writeSchedule(tx, row)
    return row
  }

  async #start(tx: Transaction, tick: Date): Promise<string> {
    const id = runIdOf(this.name, tick)
    const saga = await prepareStart(this.#store, this.#recurring.saga, tick, { id, priority: TICK_PRIORITY })
    try {
      await runSteps(startSteps(tx, saga))
    } catch (error) {
      // An older version of the schedule has run this tick, before the clock was set back.
      if (!isHoldfastError(error, 'SAGA_ID_TAKEN')) throw error
    }
    return id
  }

  #isListed({ runners }: ScheduleRow): boolean {
    return runners.some(({ owner }) => owner === this.#me.owner)
  }

  async #isSuperseded({ runners }: ScheduleRow, tx?: Transaction): Promise<boolean> {
    const newer = runners.slice(runners.findLastIndex((runner) => isSameVersion(runner, this.#me)) + 1)
    return (await liveRunners(this.#store, newer, tx)).length > 0
  }

  /** Remembers its result, because evaluating an expression in a time zone costs more than the read. */
  #tickAfter(afterMs: number): number {
    const { cron, timezone } = this.#me
    if (afterMs < this.#next.afterMs || afterMs >= this.#next.atMs)
      this.#next = { afterMs, atMs: nextTick(cron, timezone, new Date(afterMs))?.getTime() ?? Infinity }
    return this.#next.atMs
  }
}

export function isStoredAs(recurring: Recurring, row: ScheduleRow): boolean {
  return (
    row.name === recurring.name && isSameVersion(versionOf(recurring), row) && row.lastTickMs <= row.nowMs
  )
}

function versionOf({ cron, timezone = 'UTC', saga }: Recurring): ScheduleVersion {
  return { cron, timezone, saga: saga.name }
}

function hasSameTicks(a: ScheduleVersion, b: ScheduleVersion): boolean {
  return a.cron === b.cron && a.timezone === b.timezone
}

function isSameVersion(a: ScheduleVersion, b: ScheduleVersion): boolean {
  return hasSameTicks(a, b) && a.saga === b.saga
}
