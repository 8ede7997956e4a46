/**
 * Keeps the rows of the schedules that the code declares up to date. due-schedules.ts starts their runs.
 *
 * - During a deploy, processes can have different *versions* of a schedule, such as different cron
 *   expressions. Each process adds itself to the row's `runners`, and the newest version with a live runner
 *   applies. If the last writer won, an old process that restarts would undo the deploy. If both applied, a
 *   mailing that was moved to another time would be sent twice.
 * - A runner writes its schedules only while other runners consider it live. Otherwise it and a runner with
 *   an older version would keep overwriting each other's row, and both versions would run.
 * - When a version takes over, only its future ticks run. Its earlier ticks are not treated as missed.
 */
import { isPermanent } from '../../core/errors/errors.ts'
import { Wakeup } from '../../core/time/wakeup.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import type { Life } from '../../primitives/worker/background.ts'
import type { Store, Transaction } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import {
  liveRunners,
  lockSchedules,
  readScheduleRows,
  type ScheduleRow,
  type ScheduleRunner,
  type ScheduleVersion,
  writeSchedules,
} from './schedule-rows.ts'

/** Work that starts on a schedule. Each scheduled time is called a tick. */
export interface DeclaredSchedule {
  /** The schedule's name, which must be unique in the database. It is the prefix of the ids of its runs. */
  readonly name: string
  /** A cron expression with five or six fields, or a shortcut such as `@daily`. */
  readonly cron: string
  /** An IANA time zone, such as `Europe/Berlin`. Default: UTC. */
  readonly timezone?: string | undefined
  /** Each run receives the tick as its input. */
  readonly definition: ResolvedDefinition
  /**
   * True if the schedule was given a plain function, which its definition runs as one transaction named
   * `run`.
   */
  readonly isFunction?: boolean
}

interface OwnRunner {
  /** True while other runners consider this runner live. */
  isLive(): boolean
  /** Called when a row has changed, and when `isReady` becomes true. */
  onChanged(): void
}

/**
 * The interval for reading the schedules' rows, as a multiple of the poll interval. By default, that is once
 * a second.
 */
const POLLS_PER_READ = 5

/** The schedules that one runner declares. One statement reads the rows of all of them. */
export class DeclaredSchedules {
  /** True once the store knows all schedules of this runner. */
  isReady: boolean
  readonly #store: Store
  readonly #all: readonly OwnSchedule[]
  readonly #intervalMs: number
  readonly #becameLive = new Wakeup()

  constructor(
    store: Store,
    options: { readonly schedules: readonly DeclaredSchedule[]; readonly pollIntervalMs: number },
    owner: string,
  ) {
    this.#store = store
    this.#all = options.schedules.map((schedule) => new OwnSchedule(store, schedule, owner))
    this.#intervalMs = Math.min(60_000, options.pollIntervalMs * POLLS_PER_READ)
    this.isReady = this.#all.length === 0
  }

  runnerBecameLive(): void {
    this.#becameLive.notify()
  }

  async run(life: Life, runner: OwnRunner): Promise<void> {
    const { clock, stopping } = life
    const declaring = life.activity('declare the schedules')
    while (this.#all.length > 0 && !stopping.aborted) {
      if (!runner.isLive()) {
        await this.#becameLive.wait(this.#intervalMs, stopping)
        continue
      }
      let waitMs = this.#intervalMs
      try {
        const hasChanged = await this.#visitAll(stopping)
        declaring.succeeded()
        const wasReady = this.isReady
        this.isReady = true
        if (hasChanged || !wasReady) runner.onChanged()
      } catch (error) {
        if (stopping.aborted) return
        if (isPermanent(error)) throw error
        waitMs = declaring.failed(error)
      }
      await clock.sleep(waitMs, stopping).catch(() => {})
    }
  }

  /** Returns true if a row has changed. */
  async #visitAll(signal: AbortSignal): Promise<boolean> {
    const rows = await readScheduleRows(
      this.#store,
      this.#all.map(({ name }) => name),
    )
    const outdated: OwnSchedule[] = []
    for (const own of this.#all) {
      const seen = rows.find(({ name }) => name === own.name)
      if (seen === undefined || (await own.needsWrite(seen))) outdated.push(own)
      else own.visitedAtMs = seen.nowMs
    }
    if (outdated.length === 0) return false
    const options = { isolation: 'read-committed', urgent: true, signal } as const
    const nowMs = await this.#store.transaction((tx) => declareAll(tx, outdated), options)
    for (const own of outdated) own.visitedAtMs = nowMs
    return true
  }
}

/** Writes the rows of these schedules with the same few statements, and returns the store's time. */
async function declareAll(tx: Transaction, all: readonly OwnSchedule[]): Promise<number> {
  const rows = await lockSchedules(
    tx,
    all.map(({ name, version }) => ({ name, ...version })),
  )
  const listed = rows.flatMap(({ runners }) => runners)
  const live = new Set(await liveRunners(tx.store, listed, tx))
  const declared = all.map((own) =>
    own.declare(rows.find(({ name }) => name === own.name) as ScheduleRow, live),
  )
  await writeSchedules(tx, declared)
  return Math.min(...rows.map(({ nowMs }) => nowMs))
}

class OwnSchedule {
  readonly name: string
  readonly version: ScheduleVersion
  /**
   * The store's time when this runner last read or wrote the row. If this version takes over the schedule later, a
   * tick that has passed since then still runs.
   */
  visitedAtMs: number | undefined
  readonly #store: Store
  readonly #me: ScheduleRunner

  constructor(store: Store, schedule: DeclaredSchedule, owner: string) {
    this.name = schedule.name
    this.#store = store
    this.version = versionOf(schedule)
    this.#me = { ...this.version, owner, isFunction: schedule.isFunction }
  }

  /** Returns true if the row does not list this runner, or must change to this version. */
  async needsWrite(row: ScheduleRow): Promise<boolean> {
    if (!this.#isListed(row)) return true
    return !isSameVersion(this.#me, row) && (await liveRunners(this.#store, this.#newerIn(row))).length === 0
  }

  /** Returns what the locked row must become. `live` has those of its runners that still run. */
  declare(locked: ScheduleRow, live: ReadonlySet<ScheduleRunner>): ScheduleRow {
    const me = this.#me
    let row = locked
    checkArguments(
      `schedule "${this.name}"`,
      row.isDeclared || `a schedule of "${row.workName}" already has this name`,
    )
    if (!this.#isListed(row)) {
      const others = row.runners.filter((runner) => live.has(runner))
      const same = others.findIndex((runner) => isSameVersion(runner, me))
      row = { ...row, runners: others.toSpliced(same < 0 ? others.length : same, 0, me) }
    }
    if (isSameVersion(me, row) || this.#newerIn(row).some((runner) => live.has(runner))) return row
    const beginsAtMs = hasSameTicks(me, row) ? 0 : (this.visitedAtMs ?? row.nowMs)
    return { ...row, ...this.version, lastTickMs: Math.max(row.lastTickMs, beginsAtMs) }
  }

  #isListed({ runners }: ScheduleRow): boolean {
    return runners.some(({ owner }) => owner === this.#me.owner)
  }

  /** Returns the listed runners whose version is newer than this one. */
  #newerIn({ runners }: ScheduleRow): ScheduleRunner[] {
    return runners.slice(runners.findLastIndex((runner) => isSameVersion(runner, this.#me)) + 1)
  }
}

/** Returns the name and version of each of `schedules` that starts this kind of work. */
export function versionsFor(definition: ResolvedDefinition, schedules: readonly DeclaredSchedule[]) {
  return schedules.flatMap((one) =>
    one.definition.name === definition.name ? { name: one.name, ...versionOf(one) } : [],
  )
}

export function isStoredAs(schedule: DeclaredSchedule, row: ScheduleRow): boolean {
  return row.name === schedule.name && isSameVersion(versionOf(schedule), row) && row.lastTickMs <= row.nowMs
}

function versionOf({ cron, timezone = 'UTC', definition }: DeclaredSchedule): ScheduleVersion {
  return { cron, timezone, workName: definition.name }
}

function hasSameTicks(a: ScheduleVersion, b: ScheduleVersion): boolean {
  return a.cron === b.cron && a.timezone === b.timezone
}

function isSameVersion(a: ScheduleVersion, b: ScheduleVersion): boolean {
  return hasSameTicks(a, b) && a.workName === b.workName
}
