import { asOwnWork } from '../../../core/diagnostics/channels.ts'
import { isPermanent } from '../../../core/errors/errors.ts'
import { orAbort } from '../../../core/time/abort.ts'
import { Wakeup } from '../../../core/time/wakeup.ts'
import { decodeResult } from '../../../core/validation/codec.ts'
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { BackgroundPart, type Life } from '../../../primitives/worker/background.ts'
import { WATCH_MS, WATCHED_POLL_MS, watchIdle } from '../../../primitives/worker/idle-watch.ts'
import { runTogether } from '../../../primitives/worker/run-together.ts'
import type { Listening } from '../../../store/notifications.ts'
import type { Store } from '../../../store/store.ts'
import { StepTransactions } from '../attempts/step-transactions.ts'
import { contextOf } from '../calls/context-of.ts'
import type { AnySaga } from '../definition.ts'
import { Barriers } from '../execution/barriers.ts'
import { BranchPosition } from '../execution/branch-position.ts'
import { executeSaga } from '../execution/execute.ts'
import type { RunEnvironment } from '../execution/run-environment.ts'
import { SagaRun } from '../execution/saga-run.ts'
import { AlreadyStarted, Journal, type JournalStats, WriteOutcomeUnknown } from '../journal/journal.ts'
import type { Guard } from '../journal/journal-statements.ts'
import { isReady, type NewSaga, type SagaEnd, type SagaRow, TICK_PRIORITY } from '../journal/rows.ts'
import { receiveWakeUps, wakeRunner } from '../journal/wake-runners.ts'
import { addRunner, type LocalRunner } from '../local-runners.ts'
import { announceResult } from '../results.ts'
import type { ClaimedSaga } from './claim.ts'
import { SagaLoader } from './loader.ts'
import { Partitions } from './partitions.ts'
import { Schedules } from './recurring.ts'
import { release } from './release.ts'
import type { ResolvedRunner } from './runner-options.ts'
import { SagasInMemory } from './sagas-in-memory.ts'
import { defaultSlots } from './slot-shares.ts'

export interface SagaRunnerStats extends JournalStats {
  /** The number of partitions that the runner holds. */
  readonly partitions: number
  /** The number of sagas in memory, including those counted in `waiting`. */
  readonly inMemory: number
  readonly waiting: number
  readonly completed: number
  readonly failed: number
  readonly cancelled: number
  readonly stuck: number
}

/** While notifications arrive, an idle runner waits for this many poll intervals, but less than a second. */
const IDLE_POLLS = 5
const DRAIN_MS = 5_000
/** How long a stop tries to release the sagas that it has interrupted. Otherwise the next holder counts a crash. */
const HAND_BACK_MS = 2_000

/**
 * Runs sagas from `start` until `stop`. Any number of processes can run sagas; they share the partitions.
 *
 * Guarantee: only one runner at a time runs a saga. If a paused runner loses its lease, its later writes are
 * rejected. After a crash, other runners resume its sagas within `ttlMs` + 1 s + `pollIntervalMs`.
 * `stop` waits up to `drainTimeoutMs` for each saga to finish its current step.
 */
export class SagaRunner extends BackgroundPart implements LocalRunner {
  readonly #store: Store
  readonly #options: ResolvedRunner
  readonly #known: ReadonlyMap<string, AnySaga>
  readonly #journal: Journal
  readonly #runs: SagasInMemory
  readonly #transactions = new StepTransactions()
  readonly #wakeup = new Wakeup()
  /** Undefined until the runner has checked its tables, and after it has stopped. */
  #working: { readonly partitions: Partitions; readonly loader: SagaLoader } | undefined
  /** A stop keeps its leases until it has released the interrupted sagas. */
  #handedBack: Promise<void> | undefined

  constructor(store: Store, options: ResolvedRunner) {
    const { log } = options
    super({ name: 'saga worker', clock: store.clock, log, drainTimeoutMs: DRAIN_MS }, (life) =>
      this.#run(life),
    )
    this.#store = store
    this.#options = options
    this.#known = new Map(options.sagas.map((saga) => [saga.name, saga]))
    this.#runs = new SagasInMemory(options.concurrency ?? defaultSlots(this.#known.size), [
      ...this.#known.keys(),
    ])
    this.#journal = new Journal(store, (guard) => this.#working?.partitions.holds(guard) === true, {
      maxInFlight: store.dialect.singleWriter ? 1 : 2,
      maxBatch: 500,
      log,
    })
  }

  stats(): SagaRunnerStats {
    return {
      ...this.#journal.stats,
      partitions: this.#working?.partitions.count ?? 0,
      inMemory: this.#runs.size,
      waiting: this.#runs.waiting,
      ...this.#runs.counts,
    }
  }

  /** Estimates the current time on the store's clock. */
  #nowMs(): number {
    return this.#working?.loader.nowMs() ?? Math.floor(this.#store.clock.now())
  }

  get #isStopping(): boolean {
    return this.#working === undefined || this.#working.partitions.isStopping
  }

  // --- leases ----------------------------------------------------------------------------------------------

  /** Prepares to hand the partition to another runner: parks each of its sagas before the next step. */
  async #drain(partition: string): Promise<void> {
    await this.#park(() => this.#runs.of(partition))
    if (this.#isStopping) await this.#journal.drained()
    await this.#handedBack
  }

  /** Includes the sagas of a claim in flight. If they stayed held, the next holder would count a crash. */
  async #park(select: () => SagaRun[]): Promise<void> {
    await this.#working?.loader.loaded
    const runs = select()
    for (const run of runs) run.yield()
    await this.#runs.left(runs)
  }

  #lost({ name, epoch, signal }: HeldLease): void {
    for (const run of this.#runs.of(name)) if (run.env.guard.epoch === epoch) run.lose(signal.reason)
  }

  // --- LocalRunner -----------------------------------------------------------------------------------------

  room(name: string): Guard | undefined {
    return this.#working?.loader.isReady && this.#runs.roomFor(name) > 0 ? this.holds(name) : undefined
  }

  holds(name: string): Guard | undefined {
    return !this.#isStopping && this.#known.has(name) ? this.#working?.partitions.pick(name) : undefined
  }

  async startSaga(saga: NewSaga, guard: Guard): Promise<'started' | 'exists' | 'rejected' | 'unknown'> {
    const other = this.#runs.get(saga.id)
    if (other !== undefined) {
      // A saga with this id is in memory, but its row might not be in the store. Return `rejected`, so that
      // the caller checks the store in a transaction.
      await other.writer.durable()?.catch(() => {})
      return 'rejected'
    }
    try {
      if (!isReady(saga) || this.room(saga.name) === undefined) await this.#insert(saga, guard)
      else if (!(await this.#startHeld(saga, guard))) return 'rejected'
      return 'started'
    } catch (error) {
      if (error instanceof AlreadyStarted) return 'exists'
      if (error instanceof WriteOutcomeUnknown) return 'unknown'
      if ((error as { code?: string }).code === 'STALE_EPOCH') return 'rejected'
      throw error
    }
  }

  /** Starts a saga and runs it immediately, so that its start and its first call share one commit. */
  async #startHeld(given: NewSaga, guard: Guard): Promise<boolean> {
    const { partition, epoch } = guard
    const saga = { ...given, partition, heldEpoch: epoch, startedAtMs: this.#nowMs() }
    const run = this.#open({ row: rowOf(saga), calls: [], signals: [] }, guard)
    if (run === undefined) return false
    const started = run.startWith(saga)
    this.#execute(run)
    try {
      await started
      return true
    } catch (error) {
      run.lose(error)
      throw error
    }
  }

  /** Inserts a saga that begins later. */
  async #insert(saga: NewSaga, guard: Guard): Promise<void> {
    const { id, name, incarnation } = saga
    const writes = this.#journal.writer({ guard, id, name, incarnation }).pending()
    writes.start = saga
    await writes.durable
    this.#runs.isBehind = true
    wakeRunner(this.#store, saga.partition)
  }

  offer(saga: NewSaga, guard: Guard | undefined): void {
    const claimed = { row: rowOf(saga), calls: [], signals: [] }
    const isFull = this.#runs.roomFor(saga.name) === 0 && saga.priority !== TICK_PRIORITY
    if (guard !== undefined && (isFull || this.#start(claimed, guard) === undefined))
      this.#working?.loader.sweepSoon()
    this.#wakeup.notify()
  }

  wake(): void {
    this.#wakeup.notify()
  }

  has(id: string): boolean {
    return this.#runs.has(id)
  }

  // --- the loop --------------------------------------------------------------------------------------------

  async #run(life: Life): Promise<void> {
    const [store, options] = [this.#store, this.#options]
    const partitions = new Partitions(life, store, options, {
      onOpen: () => {
        this.#working?.loader.floor.lower()
        this.#wakeup.notify()
      },
      onDrain: (partition) => this.#drain(partition),
      onLost: (lease) => this.#lost(lease),
    })
    const loader = new SagaLoader({
      store,
      known: this.#known,
      partitions,
      runs: this.#runs,
      scheduled: new Set(options.recurring.map(({ saga }) => saga.name)),
      start: (claimed, guard) => this.#start(claimed, guard),
    })
    this.#working = { partitions, loader }
    this.#transactions.open(life, store, this.#known.keys())
    const leave = addRunner(store, this)
    const { stopping, aborting } = life
    stopping.addEventListener('abort', () => this.#leave(leave), { once: true })
    const handedBack = new AbortController()
    const interrupt = (): void => {
      this.#handedBack = this.#interrupt(life, partitions).finally(() => handedBack.abort(aborting.reason))
    }
    aborting.addEventListener('abort', interrupt, { once: true })
    const schedules = new Schedules(store, options, partitions.owner)
    const wakeUps = receiveWakeUps(
      store,
      (matches) => {
        const isConcerned = partitions.held().some(({ name }) => matches(name))
        if (isConcerned) this.wake()
        return isConcerned
      },
      options.isDrain !== true,
    )
    try {
      await runTogether(
        { ...life, aborting: handedBack.signal },
        (inner) => partitions.run(inner),
        (inner) => this.#poll(inner, loader, wakeUps, () => partitions.isReady && schedules.isReady),
        (inner) => schedules.run(inner),
      )
    } finally {
      leave()
      aborting.removeEventListener('abort', interrupt)
      this.#loseAll(new Error('the saga runner has ended'))
      this.#working = undefined
      this.#transactions.close()
      await wakeUps.stop()
    }
  }

  async #poll(life: Life, loader: SagaLoader, wakeUps: Listening, hasStarted: () => boolean): Promise<void> {
    const { stopping } = life
    const polling = life.activity('poll for sagas', { maxDelayMs: 2_000 })
    const loop = { store: this.#store, mayHaveWork: () => loader.needsPoll(), wake: () => this.wake() }
    while (!stopping.aborted) {
      let waitMs = this.#options.pollIntervalMs
      let unwatch: (() => void) | undefined
      try {
        const hasMore = await loader.poll()
        polling.succeeded()
        if (hasStarted()) life.started()
        if (hasMore) continue
        const idleMs = hasStarted()
          ? Math.max(waitMs, Math.min(IDLE_POLLS * waitMs, WATCH_MS, loader.idleMs))
          : 0
        unwatch = watchIdle(loop, idleMs)
        if (unwatch !== undefined) waitMs = Math.max(waitMs, Math.min(WATCHED_POLL_MS, loader.idleMs))
        else if (wakeUps.working) waitMs = Math.max(waitMs, idleMs)
      } catch (error) {
        if (stopping.aborted) return
        if (isPermanent(error)) throw error
        waitMs = polling.failed(error)
      }
      await this.#wakeup.wait(waitMs, stopping)
      unwatch?.()
    }
  }

  /** Runs a claimed saga. Returns undefined if its lease has expired or the saga is already in memory. */
  #start(claimed: ClaimedSaga, guard: Guard): SagaRun | undefined {
    const run = this.#open(claimed, guard)
    if (run !== undefined) this.#execute(run)
    return run
  }

  #open(claimed: ClaimedSaga, guard: Guard): SagaRun | undefined {
    const { row } = claimed
    if (
      this.#working?.partitions.holds(guard) !== true ||
      !this.#known.has(row.name) ||
      this.#runs.has(row.id)
    )
      return undefined
    const run: SagaRun = new SagaRun(
      row,
      this.#environment(row.name, guard, (ended) => this.#over(run, ended)),
      claimed,
    )
    this.#runs.add(run)
    if (!this.#working.partitions.isOpen(row.partition)) run.yield()
    return run
  }

  #execute(run: SagaRun): void {
    const { name, input, startedAtMs } = run.row
    const root = new BranchPosition(run, {
      path: '',
      signal: run.cancellation.signal,
      forward: false,
      lastMs: startedAtMs,
    })
    const { code } = this.#known.get(name) as AnySaga
    const execute = () =>
      asOwnWork(() => executeSaga(run, root, async () => code(contextOf(root), decodeResult(input))))
    // `executeSaga` never rejects, so an error means that the context could not be restored.
    run.inContext(execute).catch((error: unknown) => run.stuck(error, undefined))
  }

  #environment(name: string, guard: Guard, onOver: RunEnvironment['onOver']): RunEnvironment {
    const { log, parkDelayMs, abandonTimeoutMs, alwaysReplay } = this.#options
    return {
      store: this.#store,
      journal: this.#journal,
      transactions: this.#transactions,
      guard,
      barriers: new Barriers(this.#options.sagas),
      log,
      parkDelayMs,
      abandonTimeoutMs,
      alwaysReplay,
      dry: false,
      nowMs: () => this.#nowMs(),
      raiseEpoch: (above) => this.#working?.partitions.raiseEpoch(guard, above) ?? Promise.resolve(),
      onOver,
      onDropped: () => this.#working?.loader.sweepSoon(),
      onIdle: (idle) => {
        this.#runs.setIdle(name, idle)
        if (idle && this.#runs.isBehind) this.#wakeup.notify()
      },
    }
  }

  #over(run: SagaRun, ended: SagaEnd | undefined): void {
    if (!this.#runs.remove(run, ended)) return
    const { id, flowKey, crashes } = run.row
    if (ended !== undefined) announceResult(this.#store, id, ended)
    else this.#working?.loader.floor.lower(run.parkedUntilMs)
    // Poll now, because this saga might be due again, or other sagas might be waiting for its place.
    if (ended === undefined || this.#runs.isBehind || flowKey !== null || crashes > 0) this.#wakeup.notify()
  }

  // --- shutdown --------------------------------------------------------------------------------------------

  /** Parks each saga before its next step. A partition is released once its sagas have left memory. */
  #leave(removeRunner: () => void): void {
    removeRunner()
    for (const run of this.#runs.all()) run.yield()
    this.#wakeup.notify()
  }

  /** Aborts the steps that outlast a stop, and releases their sagas while the leases are still held. */
  async #interrupt({ aborting, log }: Life, partitions: Partitions): Promise<void> {
    const steps = new Map(
      this.#runs.all().map(({ id, attempts }) => [id, [...attempts.values()].at(-1)?.call.step ?? null]),
    )
    this.#loseAll(aborting.reason)
    const signal = AbortSignal.timeout(HAND_BACK_MS)
    try {
      if (steps.size > 0) {
        await orAbort(this.#journal.drained(), signal)
        await release(this.#store, partitions.held(), [...steps.keys()], { steps, signal })
      }
      const parked = this.#park(() => this.#runs.all())
      await orAbort(parked, signal)
    } catch (error) {
      log.warn('could not release interrupted sagas; the next runner will assume a crash', { error })
    }
  }

  #loseAll(reason: unknown): void {
    for (const run of this.#runs.all()) run.lose(reason)
  }
}

function rowOf(saga: NewSaga): SagaRow {
  const startedAtMs = saga.startedAtMs as number
  const { id, incarnation, name, partition, priority, timeoutMs, delayMs, parentId, flowKey, input } = saga
  const deadlineAtMs = timeoutMs === null ? null : startedAtMs + delayMs + timeoutMs
  const fixed = {
    state: 'running',
    hasBegun: false,
    crashes: 0,
    interruptions: 0,
    mismatchedAtMs: null,
    continues: null,
  } as const
  return {
    id,
    incarnation,
    name,
    partition,
    priority,
    parentId,
    flowKey,
    input,
    context: saga.context,
    startedAtMs,
    deadlineAtMs,
    ...fixed,
  }
}
