/**
 * The loop of a relay. It holds a share of the partitions, asks `nextRelayStep` for the next step, and runs it.
 *
 * One read runs at a time. Publishes run concurrently, one per partition, and deletes, retries and the moves of delayed
 * messages run beside them. The loop reads after a commit of its own process, after an announcement, and by polling.
 */
import { aborted, orAbort } from '../core/abort.ts'
import { type Deferred, deferred } from '../core/deferred.ts'
import { HoldfastError, isPermanent } from '../core/errors.ts'
import { PollInterval } from '../core/poll-interval.ts'
import { Wakeup } from '../core/wakeup.ts'
import type { HeldLease } from '../lease/index.ts'
import { listLeases } from '../lease/index.ts'
import type { NotificationListener } from '../store/listener.ts'
import type { Store } from '../store/store.ts'
import type { Life } from '../worker/background.ts'
import { runPartitions } from '../worker/run-partitions.ts'
import { runTogether } from '../worker/run-together.ts'
import { listenForCommits } from './announcements.ts'
import { Deleter } from './deleter.ts'
import { DUE_POLL_MS, DueWork } from './due-work.ts'
import type { RelayCounts } from './figures.ts'
import type { ResolvedOutboxOptions } from './outbox-options.ts'
import { RelayPartition } from './partition.ts'
import { RelayPublisher } from './publisher.ts'
import { type Chunk, LARGE_BYTES_MAX, RelayReader } from './reader.ts'
import type { RelayContext } from './relay-context.ts'
import type { ResolvedRelayOptions } from './relay-options.ts'
import { type Glance, glance, type readReady } from './relay-statements.ts'
import { nextRelayStep, type RelayState } from './relay-step.ts'
import { OUTBOX_PARTITIONS, sourceOf } from './tables.ts'
import { addRelay, type LocalRelay } from './wake.ts'

/** Longest wait between two steps. A timer cannot exceed 2^31 ms. */
const WAIT_MAX_MS = 60_000

/**
 * Shortest time between the start of a read that returned fewer than `FEW` rows and the next read. Thousands of commits
 * per second then share reads. A commit after a pause is read immediately.
 */
const READ_EVERY_MS = 2

/** Replaces `READ_EVERY_MS` after a read that found `SEVERAL` rows: under load, reads compete with the publishers. */
const BUSY_READ_EVERY_MS = 4

const SEVERAL = 8
const FEW = 100

/** Calls of SQLite are synchronous. A relay with a backlog would never let timers and requests run by itself. */
const YIELD_EVERY_MS = 5

/** If the pause between polls is at least this long, a poll first checks for ready and delayed messages in one statement. */
const GLANCE_FROM_MS = 100

/** Limit of the ids that `expect` remembers. */
const OWN_IDS_MAX = 4_000

/** Interval at which `drainOnce` checks if all partitions have a holder. */
const HOLDERS_EVERY_MS = 50

export interface RelayLoopOptions {
  readonly store: Store
  readonly outbox: ResolvedOutboxOptions
  readonly options: ResolvedRelayOptions
  readonly counts: RelayCounts
  /** Must be unique. */
  readonly owner: string
  readonly readReady: typeof readReady
}

export class RelayLoop implements LocalRelay {
  readonly #context: RelayContext
  readonly #owner: string
  readonly #reader: RelayReader
  readonly #publisher: RelayPublisher
  readonly #deleter: Deleter
  readonly #due: DueWork
  readonly #listener: NotificationListener | undefined
  readonly #pace = new PollInterval()
  /** Rung for each partition that this relay gains. */
  readonly #gained = new Wakeup()
  #allHeld: Promise<void> | undefined
  /** The relay does not use the store before this time, because it was unavailable. */
  #resumeAtMs = 0
  #nextReadAtMs = 0
  /** Settles when the relay is idle. Undefined if nobody waits for that. */
  #idle: Deferred<void> | undefined
  /** Ids of messages that this process published recently. */
  readonly #ownIds = new Set<string>()

  constructor(life: Life, { owner, readReady, ...given }: RelayLoopOptions) {
    const { store, outbox, options } = given
    this.#context = {
      ...given,
      life,
      bell: new Wakeup(),
      partitions: new Map(),
      access: life.activity('access the outbox'),
      inFlight: 0,
      largeBytes: 0,
      nextRefusalLogAtMs: 0,
      nextDueAtMs: 0,
      lastError: undefined,
    }
    this.#owner = owner
    this.#deleter = new Deleter(this.#context)
    this.#publisher = new RelayPublisher(this.#context, this.#deleter)
    this.#due = new DueWork(this.#context, this.#publisher)
    this.#reader = new RelayReader(this.#context, readReady)
    if (options.listen !== undefined)
      this.#listener = listenForCommits(store, {
        name: outbox.name,
        open: options.listen,
        log: life.log,
        onHeard: (partitions) => {
          if (partitions === undefined) this.#pace.lookNow()
          this.wake(partitions)
        },
      })
  }

  get partitions(): ReadonlyMap<number, RelayPartition> {
    return this.#context.partitions
  }

  get inFlight(): number {
    return this.#context.inFlight
  }

  /** Returns after the relay was stopped and the messages in flight were handled. @throws errors that a retry cannot fix */
  async run(): Promise<void> {
    const { store, outbox, life, options } = this.#context
    const leave = addRelay(store, outbox.name, this)
    this.#listener?.start()
    const leases = {
      scope: sourceOf(outbox.name),
      names: Array.from({ length: OUTBOX_PARTITIONS }, (_, id) => String(id)),
      owner: this.#owner,
      ttlMs: options.ttlMs,
      // At each renewal, so that an idle relay needs one short transaction for both.
      lookEveryMs: options.ttlMs / 2,
      share: !options.manual,
      drainMs: DRAIN_MS,
      open: (lease: HeldLease) => this.#open(lease),
    }
    let failure: unknown = new HoldfastError('RELAY_STOPPED', undefined)
    try {
      await runTogether(
        life,
        (inner) => runPartitions(inner, store, leases),
        (inner) => this.#runSteps(inner),
      )
    } catch (error) {
      failure = error
      throw error
    } finally {
      leave()
      await this.#listener?.stop()
      await Promise.race([Promise.all([this.#due.running, this.#deleter.settled()]), aborted(life.aborting)])
      this.#endDrain(failure)
    }
  }

  /** Resolves when no message is left that can be published now. @throws the last failure of store or broker */
  idle(): Promise<void> {
    this.#idle ??= deferred()
    return this.#idle.promise
  }

  /** Like `idle`, but first waits until each partition has a holder, and then polls and retries immediately. */
  async pollUntilIdle(): Promise<void> {
    await this.#untilAllHeld()
    const { partitions, bell } = this.#context
    this.#context.lastError = undefined
    this.#context.nextDueAtMs = 0
    this.#resumeAtMs = 0
    this.#due.startDrain()
    this.#markAll() // a poll that is running now may have missed the caller's commits
    for (const { ready, parked } of partitions.values()) ready.pausedUntilMs = parked.pausedUntilMs = 0
    this.#pace.lookNow()
    bell.ring()
    return this.idle()
  }

  expect(id: string): void {
    // A forgotten id only makes the relay poll faster for a moment.
    if (this.#ownIds.size >= OWN_IDS_MAX) this.#ownIds.clear()
    this.#ownIds.add(id)
  }

  /**
   * Reads these partitions soon, because messages were committed there. Undefined means all partitions and delayed
   * messages. Returns true if this relay holds all of them.
   */
  wake(ids: readonly number[] | undefined): boolean {
    const { partitions, bell } = this.#context
    if (ids === undefined) this.#context.nextDueAtMs = 0
    let held = 0
    for (const id of ids ?? partitions.keys()) {
      const partition = partitions.get(id)
      if (partition === undefined) continue
      partition.dirty = true
      if (partition.isOpen) held++
    }
    bell.ring()
    return held === (ids?.length ?? OUTBOX_PARTITIONS)
  }

  #open(lease: HeldLease): RelayPartition {
    const { partitions, life, bell } = this.#context
    const partition = new RelayPartition(lease, life)
    partitions.set(partition.id, partition)
    lease.signal.addEventListener('abort', () => {
      if (partitions.get(partition.id) === partition) partitions.delete(partition.id)
      bell.ring()
    })
    this.#context.nextDueAtMs = 0
    this.#gained.ring()
    bell.ring()
    return partition
  }

  /** Resolves when each partition has a holder: this relay or another one. */
  #untilAllHeld(): Promise<void> {
    this.#allHeld ??= this.#watchHolders().finally(() => {
      this.#allHeld = undefined
    })
    return this.#allHeld
  }

  async #watchHolders(): Promise<void> {
    const { store, outbox, partitions, life } = this.#context
    const scope = sourceOf(outbox.name)
    while (partitions.size < OUTBOX_PARTITIONS && !life.stopping.aborted) {
      await this.#gained.wait(HOLDERS_EVERY_MS, life.stopping)
      if (partitions.size === OUTBOX_PARTITIONS) return
      const leases = await listLeases(store, { scope, limit: OUTBOX_PARTITIONS })
      if (leases.filter((lease) => lease.running).length === OUTBOX_PARTITIONS) return
    }
  }

  async #runSteps({ stopping }: Life): Promise<void> {
    // A manual relay takes no step before it holds all free partitions, so that each drain polls once.
    if (this.#context.options.manual) await this.#untilAllHeld()
    const { clock } = this.#context.store
    while (!stopping.aborted) {
      const yieldAtMs = clock.monotonic() + YIELD_EVERY_MS
      while (!stopping.aborted && clock.monotonic() < yieldAtMs) await this.#step(stopping)
      if (this.#context.store.dialect.singleWriter) await new Promise(setImmediate)
    }
  }

  async #step(stopping: AbortSignal): Promise<void> {
    const { life, partitions, options, bell, closed } = this.#context
    if (closed !== undefined) throw closed
    const nowMs = life.clock.monotonic()
    const state = this.#state(stopping.aborted, nowMs)
    const step = nextRelayStep(state, nowMs)
    switch (step.kind) {
      case 'end':
        return
      case 'start-due':
        this.#due.start()
        return
      case 'poll': {
        const isQuiet = state.readable === 0 && this.#pace.pauseMs >= GLANCE_FROM_MS
        const isEmpty = isQuiet && (await this.#access(() => this.#glance())) !== true
        const found = !isEmpty && (await this.#poll())
        const { pollMinMs: minMs, pollMaxMs, pollMaxListeningMs } = options
        const maxMs = this.#listener?.working ? pollMaxListeningMs : pollMaxMs
        this.#pace.looked(found, life.clock.monotonic(), { minMs, maxMs })
        return
      }
      case 'read':
        await this.#access(() => this.#read())
        return
      case 'wait':
        // Readable partitions are either read after a short pause, or wait until the store is available again.
        if (
          this.#idle !== undefined &&
          this.#context.inFlight === 0 &&
          this.#due.isIdle &&
          ![...partitions.values()].some(({ ready }) => ready.isBusy) &&
          (state.readable === 0 || nowMs < state.resumeAtMs)
        )
          this.#endDrain(this.#context.lastError)
        await bell.wait(Math.min(step.untilMs - nowMs, WAIT_MAX_MS), stopping)
    }
  }

  /** Settles the promises of `idle`. */
  #endDrain(error: unknown): void {
    const idle = this.#idle
    this.#idle = undefined
    if (error === undefined) idle?.resolve()
    else idle?.reject(error)
  }

  #state(isStopping: boolean, nowMs: number): RelayState {
    const { partitions, options, inFlight, largeBytes, nextDueAtMs } = this.#context
    let readable = 0
    let nextResumeAtMs = Number.POSITIVE_INFINITY
    for (const partition of partitions.values()) {
      if (partition.isReadable(nowMs)) readable++
      const { pausedUntilMs } = partition.ready
      if (pausedUntilMs > nowMs) nextResumeAtMs = Math.min(nextResumeAtMs, pausedUntilMs)
    }
    const batchesMax = options.inFlight - 1
    return {
      isStopping,
      inFlight,
      inFlightMax: options.batchSize * batchesMax,
      largeBytes,
      largeBytesMax: LARGE_BYTES_MAX * batchesMax,
      readable,
      resumeAtMs: this.#resumeAtMs,
      nextReadAtMs: this.#nextReadAtMs,
      nextPollAtMs: partitions.size === 0 ? Number.POSITIVE_INFINITY : this.#pace.nextAtMs,
      nextDueAtMs: partitions.size === 0 || this.#due.running ? Number.POSITIVE_INFINITY : nextDueAtMs,
      nextResumeAtMs,
    }
  }

  /** Runs a step that needs the store. If the store is unavailable, the relay pauses and then continues. */
  async #access<T>(step: () => Promise<T>): Promise<T | undefined> {
    const { life, access } = this.#context
    try {
      const result = await orAbort(step(), life.aborting)
      access.succeeded()
      return result
    } catch (error) {
      if (isPermanent(error) || life.aborting.aborted) throw error
      this.#context.lastError = error
      this.#resumeAtMs = life.clock.monotonic() + access.failed(error)
      return undefined
    }
  }

  /** Marks all partitions as unread. Returns those that were marked before. */
  #markAll(): ReadonlySet<RelayPartition> {
    const before = new Set<RelayPartition>()
    for (const partition of this.#context.partitions.values()) {
      if (partition.dirty) before.add(partition)
      partition.dirty = true
    }
    return before
  }

  /** Reads all partitions. Returns true if it found messages of another process. */
  async #poll(): Promise<boolean> {
    const announced = this.#markAll()
    const chunks = (await this.#access(() => this.#read())) ?? []
    // Messages of this process do not count, whether or not their commit has been announced yet.
    return chunks.some(
      ({ partition, rows }) =>
        !announced.has(partition) && rows.some((row) => !this.#ownIds.has(row.message_id)),
    )
  }

  /** Returns true if there is a message to read. The same statement finds the next delayed or parked message. */
  async #glance(): Promise<boolean> {
    const context = this.#context
    const { store, outbox, counts, partitions } = context
    // Before the read, because a message that is parked meanwhile asks for an earlier time. The next glance comes first.
    if (this.#due.isIdle) context.nextDueAtMs = store.clock.monotonic() + 2 * this.#pace.pauseMs + DUE_POLL_MS
    counts.reads++
    const [seen] = await store.read<Glance>(glance(store, outbox.name, [...partitions.keys()]))
    for (const waitMs of [seen?.delayed_ms, seen?.parked_ms]) {
      if (waitMs == null) continue
      const dueAtMs = store.clock.monotonic() + Number(waitMs)
      context.nextDueAtMs = Math.min(context.nextDueAtMs, dueAtMs)
    }
    if (Number(seen?.parked_max_ms) > this.#due.waitMaxMs) context.nextDueAtMs = 0
    const isReady = Number(seen?.ready) === 1
    if (!isReady) counts.emptyReads++
    return isReady
  }

  /** Reads once and publishes the result. */
  async #read(): Promise<readonly Chunk[]> {
    const { clock } = this.#context.store
    const startedMs = clock.monotonic()
    const chunks = await this.#reader.read()
    const found = chunks.reduce((sum, { rows }) => sum + rows.length, 0)
    const isFew = found < Math.min(FEW, this.#context.options.batchSize)
    this.#nextReadAtMs = isFew ? startedMs + (found < SEVERAL ? READ_EVERY_MS : BUSY_READ_EVERY_MS) : 0
    for (const chunk of chunks) void this.#publisher.send(chunk)
    return chunks
  }
}

/** Default of `stop`, and the limit for the work in flight on a partition that goes to another relay. */
export const DRAIN_MS = 5_000
