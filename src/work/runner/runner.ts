import { isPermanent } from '../../core/errors/errors.ts'
import { type Alarm, after } from '../../core/time/timer.ts'
import { Wakeup } from '../../core/time/wakeup.ts'
import { type Activity, BackgroundPart, type Life } from '../../primitives/worker/background.ts'
import { DRAIN_TIMEOUT_MS } from '../../primitives/worker/drain.ts'
import { watchIdle } from '../../primitives/worker/idle-watch.ts'
import { runTogether } from '../../primitives/worker/run-together.ts'
import { afterTurn } from '../../store/engine/own-callback.ts'
import type { Listening } from '../../store/notifications.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { untilEnded } from '../attempts/late-attempts.ts'
import { StepTransactions } from '../attempts/step-transactions.ts'
import type { ClaimedItem } from '../claim/claim.ts'
import { Prefetched } from '../claim/prefetched.ts'
import { sharesOf } from '../claim/slot-shares.ts'
import { giveTurns } from '../claim/turns.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import type { Guard } from '../journal/claim-guard.ts'
import { Journal, type JournalStats } from '../journal/journal.ts'
import { Barriers } from '../replay/barriers.ts'
import { LIVE_EFFECTS } from '../replay/effects/live-effects.ts'
import type { RunEnvironment } from '../replay/run-environment.ts'
import { WorkRun } from '../replay/work-run.ts'
import { TICK_PRIORITY, type WorkEnd, type WorkRow } from '../rows/rows.ts'
import { receiveWakeUps, wakeRunner } from '../rows/wake-runners.ts'
import { DeclaredSchedules } from '../schedules/declared-schedules.ts'
import { startDueRuns } from '../schedules/due-schedules.ts'
import { addRunner } from '../start/local-runners.ts'
import { announceResult } from '../start/results.ts'
import { startRequested } from '../start/start-requests.ts'
import { BesidePoll } from './beside-poll.ts'
import { execute } from './execute-code.ts'
import { WorkLoader } from './loader.ts'
import { LocalStarts } from './local-starts.ts'
import { RunnerLease } from './runner-lease.ts'
import { mayPrefetch, type ResolvedRunner } from './runner-options.ts'
import { Shutdown } from './shutdown.ts'
import { SlowStart } from './slow-start.ts'
import { WorkInMemory } from './work-in-memory.ts'

export interface WorkRunnerStats extends JournalStats {
  /** The number of items in memory, including those counted in `waiting`. */
  readonly inMemory: number
  readonly waiting: number
  readonly completed: number
  readonly failed: number
  readonly cancelled: number
  readonly stuck: number
}

/**
 * After a notification, a runner delays its poll by `each` milliseconds per active item, up to `max`, so that
 * the least busy runner claims first.
 */
const BUSY_DELAY_MS = { each: 10, max: 50 }
/**
 * A poll or a claim that takes this long is reported as a failure, so that the worker does not look healthy.
 */
const SLOW_POLL_MS = 3_000

/**
 * Runs work items from `start` until `stop`. Any number of processes can run items; each claims any due item
 * for which it has a free slot.
 *
 * Guarantee: only one runner at a time runs an item. If a paused runner loses its lease, its later writes are
 * rejected. After a crash, other runners resume its items within `ttlMs` + 1 s + `pollIntervalMs`.
 * `stop` waits up to `drainTimeoutMs` for each item to finish its current step.
 */
export class WorkRunner extends BackgroundPart {
  readonly #store: Store
  readonly #options: ResolvedRunner
  readonly #known: ReadonlyMap<string, ResolvedDefinition>
  readonly #journal: Journal
  readonly #barriers: Barriers
  readonly #runs: WorkInMemory
  readonly #transactions = new StepTransactions()
  readonly #wakeup = new Wakeup()
  readonly #createdAtMs: number
  #willClaim = false
  /** Undefined until the runner has checked its tables, and after it has stopped. */
  #working: { readonly lease: RunnerLease; readonly life: Life; readonly loader: WorkLoader } | undefined

  constructor(store: Store, options: ResolvedRunner) {
    const { log } = options
    super({ name: 'worker', clock: store.clock, log, drainTimeoutMs: DRAIN_TIMEOUT_MS }, (life) =>
      this.#run(life),
    )
    this.#store = store
    this.#options = options
    this.#createdAtMs = store.clock.monotonic()
    this.#known = new Map(options.definitions.map((definition) => [definition.name, definition]))
    this.#barriers = new Barriers(options.definitions)
    const slowStart = new SlowStart(store.clock, {
      onRoom: () => this.#slotFreed(undefined),
      countWriting: () => this.#runs.all().filter(({ writer }) => !writer.isDurable).length,
    })
    const shares = sharesOf(options.definitions, options.concurrency)
    const eligible = options.definitions.filter((definition) => mayPrefetch(store, options, definition))
    this.#runs = new WorkInMemory(
      shares,
      slowStart,
      new Prefetched(
        shares,
        eligible.map(({ name }) => name),
      ),
    )
    this.#journal = new Journal(store, (guard) => this.#working?.lease.holds(guard) === true, {
      maxInFlight: store.dialect.singleWriter ? 1 : 2,
      maxBatch: 500,
      expectsClaim: () => this.#willClaim,
      expectsWrites: () => this.#expectsWrites(),
      claimInFlight: () => this.#working?.loader.claimOfBacklog,
      planHandOver: (batch) => this.#working?.loader.ordered.plan(batch),
      trackFailures: () => this.#working?.life.activity('write the journal', {}, { delaysReady: false }),
    })
  }

  stats(): WorkRunnerStats {
    return {
      ...this.#journal.stats,
      inMemory: this.#runs.size,
      waiting: this.#runs.waiting,
      ...this.#runs.counts,
    }
  }

  get countsByKind(): WorkInMemory['countsByKind'] {
    return this.#runs.countsByKind
  }

  /** Estimates the current time on the store's clock. */
  #nowMs(): number {
    return this.#working?.loader.time.nowMs() ?? Math.floor(this.#store.clock.now())
  }

  get #isStopping(): boolean {
    return this.#working === undefined || this.#working.life.stopping.aborted
  }

  get #isAlone(): boolean {
    return this.#working?.loader.seen?.peers === 0
  }

  #isOpen(name: string): boolean {
    return !this.#isStopping && this.#known.has(name) && !this.#working?.loader.seen?.paused.includes(name)
  }

  /** Polls without a delay. */
  wake(): void {
    this.#working?.loader.claims.noticed()
    this.#wakeup.notify()
  }

  async #run(life: Life): Promise<void> {
    const store = this.#store
    const options = this.#options
    const { stopping, aborting } = life
    const lease = new RunnerLease(store, options, this.#createdAtMs)
    const requests = new BesidePoll(life, 'start requested work', (definition) =>
      startRequested({ source: store, target: store }, definition, stopping),
    )
    const ticks = new BesidePoll(life, 'start the scheduled runs of', (definition) =>
      startDueRuns(store, definition, { ...options, signal: stopping }),
    )
    const turns = new BesidePoll(life, 'find the next ordered jobs of', ({ name }) =>
      giveTurns(store, name, stopping),
    )
    const schedules = new DeclaredSchedules(store, options, lease.owner)
    const loader = new WorkLoader({
      store,
      known: this.#known,
      log: life.log,
      lease,
      stopping,
      runs: this.#runs,
      journal: this.#journal,
      pollIntervalMs: options.pollIntervalMs,
      schedules: options.schedules,
      onRegistered: () => schedules.runnerBecameLive(),
      onRequested: (definition) => requests.found(definition),
      onMarked: (definition) => turns.found(definition),
      isOpen: (name) => this.#isOpen(name),
      onTick: (definition) => ticks.found(definition),
      start: (claimed, guard) => this.#start(claimed, guard),
    })
    this.#working = { lease, loader, life }
    this.#transactions.open(life, store, this.#known.keys())
    const parts = { store, known: this.#known, lease, loader, journal: this.#journal, runs: this.#runs }
    const shutdown = new Shutdown(parts)
    const leave = addRunner(
      store,
      new LocalStarts({
        ...parts,
        isOpen: (name) => this.#isOpen(name),
        open: (claimed, guard) => this.#open(claimed, guard),
        wake: () => this.wake(),
      }),
    )
    const beginStop = (): void => {
      leave()
      shutdown.begin()
      this.#wakeup.notify()
    }
    stopping.addEventListener('abort', beginStop, { once: true })
    const handedBack = new AbortController()
    const interrupt = (): void => {
      void shutdown.interrupt(life).finally(() => handedBack.abort(aborting.reason))
    }
    aborting.addEventListener('abort', interrupt, { once: true })
    let lateWake: Alarm | undefined
    const wakeUps = receiveWakeUps(
      store,
      (matches) => {
        if (stopping.aborted || ![...this.#known.keys()].some(matches)) return false
        const delayMs = Math.min(BUSY_DELAY_MS.max, BUSY_DELAY_MS.each * this.#runs.shares.active)
        loader.claims.noticed(matches)
        if (this.#isAlone || delayMs === 0) this.wake()
        else
          lateWake ??= after(store.clock, delayMs, () => {
            lateWake = undefined
            this.wake()
          })
        return this.#isAlone
      },
      options.isDrain !== true,
    )
    try {
      await runTogether(
        { ...life, aborting: handedBack.signal },
        (inner) =>
          lease.run(inner, {
            onGained: () => this.wake(),
            onDrain: () => shutdown.drain(),
            onLost: ({ signal }) => shutdown.loseAll(signal.reason),
          }),
        (inner) => this.#poll(inner, loader, wakeUps, () => loader.isReady && schedules.isReady),
        (inner) =>
          schedules.run(inner, {
            isLive: () => loader.isLive && !(schedules.isReady && lease.isAfterOutage),
            onChanged: () => this.wake(),
          }),
      )
    } finally {
      leave()
      lateWake?.cancel()
      aborting.removeEventListener('abort', interrupt)
      shutdown.loseAll(new Error('the worker has stopped'))
      this.#working = undefined
      this.#transactions.close()
      await wakeUps.stop()
    }
  }

  async #poll(life: Life, loader: WorkLoader, wakeUps: Listening, hasStarted: () => boolean): Promise<void> {
    const { stopping } = life
    const polling = life.activity('poll for work', { maxDelayMs: 2_000 })
    const loop = { store: this.#store, mayHaveWork: () => loader.needsPoll(), wake: () => this.wake() }
    while (!stopping.aborted) {
      let waitMs: number
      let unwatch: (() => void) | undefined
      try {
        const moreInMs = await this.#pollOnce(loader, polling)
        if (hasStarted()) life.started()
        if (moreInMs === 0) {
          // On SQLite, items finish one at a time. Wait briefly for more of them to finish, because claiming
          // after every few items would cost more than the items' own transactions.
          if (this.#expectsWrites())
            await new Promise<void>((resolve) => afterTurn(resolve, () => this.#expectsWrites()))
          continue
        }
        const idleMs = hasStarted() ? loader.polls.idleMs(loader.seen) : 0
        unwatch = watchIdle(loop, idleMs)
        const alerts = unwatch !== undefined ? 'watch' : wakeUps.working ? 'notifications' : 'none'
        waitMs = loader.polls.pauseMs(loader.seen, { alerts, idleMs, moreInMs })
      } catch (error) {
        if (stopping.aborted) return
        if (isPermanent(error)) throw error
        waitMs = polling.failed(error)
      }
      await this.#wakeup.wait(waitMs, stopping)
      unwatch?.()
    }
  }

  /**
   * Polls once. Reports a slow poll and a lost lease as failures, because a runner that cannot claim must not
   * look healthy.
   */
  async #pollOnce(loader: WorkLoader, polling: Activity): Promise<number> {
    const report = (problem: string) => void polling.failed(new Error(problem))
    const slow = after(this.#store.clock, SLOW_POLL_MS, () =>
      report(`the store has not responded for ${SLOW_POLL_MS} ms`),
    )
    const moreInMs = await loader.poll().finally(() => slow.cancel())
    if (loader.isReady && !loader.isLive && !this.#isStopping) report('the worker has lost its lease')
    else polling.succeeded()
    return moreInMs
  }

  /** Runs a claimed item. Returns undefined if its lease has expired or the item is already in memory. */
  #start(claimed: ClaimedItem, guard: Guard): WorkRun | undefined {
    const run = this.#open(claimed, guard)
    if (run === undefined) this.#runs.get(claimed.row.id)?.adoptClaim(claimed.row)
    else execute(run)
    return run
  }

  #open(claimed: ClaimedItem, guard: Guard): WorkRun | undefined {
    const { row } = claimed
    // This runner may have parked the item and claimed it again, before the reply to the parking write has
    // arrived. The former run is then still in memory.
    const former = this.#runs.get(row.id)
    if (former?.over) this.#runs.remove(former, undefined)
    if (this.#working?.lease.holds(guard) !== true || !this.#known.has(row.name) || this.#runs.has(row.id))
      return undefined
    const run: WorkRun = new WorkRun(
      row,
      this.#environment(row, guard, (ended) => this.#over(run, ended)),
      LIVE_EFFECTS,
      claimed,
    )
    this.#runs.add(run)
    if (!this.#isOpen(row.name)) run.activity.yield()
    return run
  }

  #environment(row: WorkRow, guard: Guard, onOver: RunEnvironment['onOver']): RunEnvironment {
    const { id, name, priority } = row
    const { log, parkDelayMs, abandonTimeoutMs, alwaysReplay } = this.#options
    const { clock } = this.#store
    const beganAtMs = clock.monotonic()
    return {
      store: this.#store,
      journal: this.#journal,
      transactions: this.#transactions,
      guard,
      lease: this.#working?.lease.latest,
      barriers: this.#barriers,
      log,
      parkDelayMs,
      abandonTimeoutMs,
      alwaysReplay,
      definition: this.#known.get(name) as ResolvedDefinition,
      nowMs: () => this.#nowMs(),
      raiseEpoch: async (above) => {
        await this.#store.execute(sql`
          update ${this.#store.table('work')}
          set epoch = ${above}
          where id = ${id}
            and holder = ${guard.owner}
            and epoch = ${guard.epoch}
            and epoch < ${above}`)
      },
      onOver,
      onRetry: () => this.#runs.count(name, 'retried'),
      onBatch: (followers) => {
        this.#runs.counts.completed += followers.length
        this.#runs.count(name, 'handled', followers.length)
        for (const one of followers)
          announceResult(this.#store, one, { state: 'completed', output: null, reason: null })
      },
      onFailedAttempt: () => this.#working?.loader.prefetcher.attemptFailed(name),
      onDropped: () => this.#working?.loader.dropped(this.#runs.get(id)),
      hasFreeSlot: () => priority === TICK_PRIORITY || this.#runs.roomFor(name) > 0,
      mayEndWithoutSlot: ({ state }) => {
        if (state === 'completed') this.#runs.prefetched.ended(name, beganAtMs, clock.monotonic())
        if (state !== 'completed' || !this.#working?.loader.ordered.keepsSlot(row))
          return this.#runs.admitEnd(id)
        this.#runs.slowStart.ends()
        return false
      },
      onIdle: (idle) => {
        this.#runs.setIdle(name, idle)
        if (idle) this.#slotFreed(name)
      },
    }
  }

  #over(run: WorkRun, ended: WorkEnd | undefined): void {
    if (!this.#runs.remove(run, ended)) return
    const { name, crashes } = run.row
    const { isLimited, options } = run.env.definition
    const mayHaveNext = this.#working?.loader.ordered.left(run.row)
    if (run.attempts.runningAtEnd.length > 0) void this.#keepSlotForAttempts(run)
    if (ended !== undefined) announceResult(this.#store, run.row, ended)
    else if (run.parkedUntilMs <= this.#nowMs()) wakeRunner(this.#store, name)
    if (!run.activity.idle) this.#slotFreed(name)
    // The run gave up its slot earlier, but the store has counted it towards its limits until now.
    else this.#working?.loader.claims.slotFreed(name)
    // Poll now, because this item might be due again, or other items might be waiting for its slot.
    if (ended === undefined) this.wake()
    else if (isLimited || crashes > 0 || options.debounce || mayHaveNext) this.#claimSoon()
  }

  /**
   * Keeps the slot of an item that has ended while one of its attempts is still running. Afterwards, requests
   * a sweep, which releases the item's row. Until then, that row counts towards the limits of all runners.
   */
  async #keepSlotForAttempts(run: WorkRun): Promise<void> {
    await this.#runs.keepSlot(run, untilEnded(run.attempts.runningAtEnd, this.#store.clock))
    this.#working?.loader.polls.sweepSoon()
    this.#slotFreed(run.row.name)
    this.wake()
  }

  #slotFreed(name: string | undefined): void {
    const { loader } = this.#working ?? {}
    const hasRested = loader?.claims.slotFreed(name)
    loader?.prefetcher.beginSoon()
    const isStocked = name !== undefined && this.#runs.prefetched.isStocked(name)
    if (hasRested || (this.#runs.isBehind && !isStocked)) this.#claimSoon()
  }

  /**
   * Claims after this turn of the event loop. All items of one commit end in the same turn, so a single claim
   * can refill all their slots.
   */
  #claimSoon(): void {
    if (this.#willClaim) return
    this.#willClaim = true
    const claim = (): void => {
      this.#willClaim = false
      this.#wakeup.notify()
    }
    afterTurn(claim, () => this.#expectsWrites())
  }

  #expectsWrites(): boolean {
    if (!this.#store.dialect.singleWriter) return false
    return (
      this.#transactions.hasWaiters ||
      this.#runs.all().some((run) => !run.activity.idle && run.writer.isDurable)
    )
  }
}
