/**
 * The main loop of a relay. It leases some of the outbox's partitions, and repeatedly runs the step that
 * `nextRelayStep` returns.
 *
 * A message passes through three stages:
 * 1. `RelayReader` reads it after a local commit, a notification or a poll (polling.ts has the intervals).
 *    Only one read runs at a time.
 * 2. `RelayPublisher` sends it to the broker, and parks it if that fails. Partitions publish concurrently.
 * 3. `Deleter` deletes its row. Until then, reads skip the row.
 *
 * `DueWork` concurrently retries parked messages and moves delayed messages to the outbox.
 *
 * Each of these four components changes only its own fields, the counters for `stats()`, and the state of a
 * partition (partition.ts). The loop reads their fields to choose its next step.
 *
 * Invariants:
 * - A row is deleted only after the broker has stored the message. A crash can thus repeat a message, but
 *   cannot lose it.
 * - A partition is not read while its previous batch is being published. Otherwise the second batch could
 *   succeed while the first fails, which would reorder the messages of a key.
 */

import { isPermanent } from '../../../core/errors/errors.ts'
import { aborted, orAbort } from '../../../core/time/abort.ts'
import { PollInterval } from '../../../core/time/poll-interval.ts'
import { Wakeup } from '../../../core/time/wakeup.ts'
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { runPartitions } from '../../../primitives/lease/run-partitions.ts'
import type { Activity, Life } from '../../../primitives/worker/background.ts'
import { every } from '../../../primitives/worker/every.ts'
import { runTogether } from '../../../primitives/worker/run-together.ts'
import { batchPauseMs } from '../../../store/engine/own-callback.ts'
import { outboxSource } from '../../dead-letters/source.ts'
import { addRelay, type LocalRelay } from '../../local-relays.ts'
import { listenForCommits, QUEUE_NOTICE } from '../announcements.ts'
import { FULL_CHECK_MS, raiseFloors } from '../floor.ts'
import { OUTBOX_PARTITIONS } from '../partitions.ts'
import { Deleter } from './deleter.ts'
import { DueWork } from './due-work.ts'
import { RelayPartition } from './partition.ts'
import { PROBE_FROM_MS, readIntervalMs, relayPollBounds } from './polling.ts'
import { RelayPublisher } from './publisher.ts'
import { type Chunk, LARGE_BYTES_MAX, RelayReader } from './reader.ts'
import type { RelayContext, RelaySetup } from './relay-context.ts'
import { type OutboxProbe, probeOutbox } from './relay-statements.ts'
import { nextRelayStep, type RelayState } from './relay-step.ts'

/** The longest wait between two steps. A limit is needed, because a timer cannot exceed 2^31 ms. */
const WAIT_MAX_MS = 60_000

/** The maximum number of ids that `expect` remembers. */
const OWN_IDS_MAX = 4_000

/** How often a busy relay raises the floors of its outbox. */
const RAISE_MS = 500

export class RelayLoop implements LocalRelay {
  readonly partitions = new Map<number, RelayPartition>()
  readonly #context: RelayContext
  /** Reports the results of outbox reads to the log and to `health()`. */
  readonly #reading: Activity
  readonly #reader: RelayReader
  readonly #publisher: RelayPublisher
  readonly #deleter: Deleter
  readonly #due: DueWork
  /** True if rows were read since the floors last reached the end of the outbox. */
  #isAboveFloors = true
  readonly #pollInterval = new PollInterval()
  /** After a store failure, the relay pauses until this time. */
  #resumeAtMs = 0
  #nextReadAtMs = 0
  /** Ids of messages that this process published recently. */
  readonly #ownIds = new Set<string>()

  constructor(life: Life, setup: RelaySetup) {
    this.#context = {
      ...setup,
      life,
      partitions: this.partitions,
      wakeup: new Wakeup(),
      requestDueCheck: () => this.#due.requestCheck(),
    }
    this.#reading = life.activity('access the outbox')
    this.#deleter = new Deleter(this.#context)
    this.#publisher = new RelayPublisher(this.#context, this.#deleter)
    this.#due = new DueWork(this.#context, this.#publisher)
    this.#reader = new RelayReader(this.#context)
  }

  get inFlight(): number {
    return this.#publisher.inFlight + this.#deleter.inFlight
  }

  /**
   * Runs until the relay is stopped and the messages in flight are finished.
   * @throws errors that a retry cannot fix
   */
  async run(): Promise<void> {
    const { store, outbox, life, options, owner } = this.#context
    const leave = addRelay(store, outbox, this)
    const listener = listenForCommits(store, life.log, (payload = '') => {
      if (payload.startsWith(QUEUE_NOTICE)) return
      // Any database user can send a notification, so a malformed payload means "all partitions".
      const partitions = /^\d+(,\d+)*$/.test(payload) ? payload.split(',').map(Number) : undefined
      if (partitions === undefined) this.#pollInterval.pollNow()
      this.wake(partitions)
    })
    const leases = {
      scope: outboxSource(outbox),
      names: Array.from({ length: OUTBOX_PARTITIONS }, (_, id) => String(id)),
      owner,
      ttlMs: options.ttlMs,
      // Check for free partitions at each lease renewal, so that one transaction does both.
      pollIntervalMs: options.ttlMs / 2,
      drainTimeoutMs: RELAY_DRAIN_MS,
      open: (lease: HeldLease) => this.#open(lease),
    }
    try {
      await runTogether(
        life,
        (inner) => runPartitions(inner, store, leases),
        (inner) => this.#runSteps(inner),
        (inner) => this.#raiseFloors(inner),
      )
    } finally {
      leave()
      await listener?.stop()
      await Promise.race([Promise.all([this.#due.running, this.#deleter.running]), aborted(life.aborting)])
    }
  }

  expect(id: string): void {
    // Clearing the ids is harmless. At worst, the relay polls faster for a moment.
    if (this.#ownIds.size >= OWN_IDS_MAX) this.#ownIds.clear()
    this.#ownIds.add(id)
  }

  /**
   * Schedules a read of partitions that have new messages. If `ids` is undefined, reads all partitions and
   * also checks for delayed messages. Returns true if this relay holds all requested partitions.
   */
  wake(ids: readonly number[] | undefined): boolean {
    const { partitions, wakeup } = this.#context
    if (ids === undefined) this.#due.requestCheck()
    let held = 0
    for (const id of ids ?? partitions.keys()) {
      const partition = partitions.get(id)
      if (partition === undefined) continue
      partition.dirty = true
      if (partition.isOpen) held++
    }
    wakeup.notify()
    return held === (ids?.length ?? OUTBOX_PARTITIONS)
  }

  #open(lease: HeldLease): RelayPartition {
    const { life, wakeup } = this.#context
    const partition = new RelayPartition(lease, life)
    this.partitions.set(partition.id, partition)
    lease.signal.addEventListener('abort', () => {
      if (this.partitions.get(partition.id) === partition) this.partitions.delete(partition.id)
      wakeup.notify()
    })
    this.#due.floor.lower()
    this.#due.requestCheck()
    wakeup.notify()
    return partition
  }

  #raiseFloors(life: Life): Promise<void> {
    const { store, outbox } = this.#context
    let fullCheckAtMs = 0
    return every(
      life,
      { name: 'skip deleted messages', intervalMs: RAISE_MS, isDelayed: true },
      async (signal) => {
        const isFull = life.clock.monotonic() >= fullCheckAtMs
        if (this.partitions.size === 0 || this.#reading.failures > 0 || !(isFull || this.#isAboveFloors))
          return
        this.#isAboveFloors = false
        if (!(await raiseFloors(store, outbox, isFull, signal))) this.#isAboveFloors = true
        if (isFull) fullCheckAtMs = life.clock.monotonic() + FULL_CHECK_MS
      },
    )
  }

  async #runSteps({ stopping }: Life): Promise<void> {
    while (!stopping.aborted) await this.#step(stopping)
  }

  async #step(stopping: AbortSignal): Promise<void> {
    const { life, options, wakeup } = this.#context
    if (this.#publisher.closed !== undefined) throw this.#publisher.closed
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
        const isQuiet = state.readable === 0 && this.#pollInterval.pauseMs >= PROBE_FROM_MS
        const isEmpty = isQuiet && (await this.#access(() => this.#probe())) !== true
        const found = !isEmpty && (await this.#poll())
        const bounds = relayPollBounds(options)
        this.#pollInterval.recordPoll(found, life.clock.monotonic(), bounds)
        return
      }
      case 'read':
        await this.#access(() => this.#read())
        return
      case 'wait':
        await wakeup.wait(Math.min(step.untilMs - nowMs, WAIT_MAX_MS), stopping)
    }
  }

  #state(isStopping: boolean, nowMs: number): RelayState {
    const { partitions, options } = this.#context
    let readable = 0
    let nextResumeAtMs = Number.POSITIVE_INFINITY
    for (const partition of partitions.values()) {
      if (partition.isReadable(nowMs)) readable++
      const { pausedUntilMs } = partition.ready
      if (pausedUntilMs > nowMs) nextResumeAtMs = Math.min(nextResumeAtMs, pausedUntilMs)
    }
    const maxBatches = options.inFlight - 1
    return {
      isStopping,
      inFlight: this.inFlight,
      maxInFlight: options.batchSize * maxBatches,
      largeBytes: this.#publisher.largeBytes,
      maxLargeBytes: LARGE_BYTES_MAX * maxBatches,
      readable,
      resumeAtMs: this.#resumeAtMs,
      nextReadAtMs: this.#nextReadAtMs,
      nextPollAtMs: partitions.size === 0 ? Number.POSITIVE_INFINITY : this.#pollInterval.nextAtMs,
      nextDueAtMs: partitions.size === 0 || this.#due.running ? Number.POSITIVE_INFINITY : this.#due.nextAtMs,
      nextResumeAtMs,
    }
  }

  /** Runs a step that needs the store. If the store is unavailable, the relay pauses and then continues. */
  async #access<T>(step: () => Promise<T>): Promise<T | undefined> {
    const { life } = this.#context
    try {
      const result = await orAbort(step(), life.aborting)
      this.#reading.succeeded()
      return result
    } catch (error) {
      if (isPermanent(error) || life.aborting.aborted) throw error
      this.#resumeAtMs = life.clock.monotonic() + this.#reading.failed(error)
      return undefined
    }
  }

  /** Marks all partitions as needing a read (`dirty`). Returns the partitions that were already marked. */
  #markAll(): ReadonlySet<RelayPartition> {
    const before = new Set<RelayPartition>()
    for (const partition of this.partitions.values()) {
      if (partition.dirty) before.add(partition)
      partition.dirty = true
    }
    return before
  }

  /** Reads all partitions. Returns true if it found messages of another process. */
  async #poll(): Promise<boolean> {
    const announced = this.#markAll()
    const chunks = (await this.#access(() => this.#read())) ?? []
    // Ignore this process's own messages, because the relay does not need to poll for them.
    return chunks.some(
      ({ partition, rows }) =>
        !announced.has(partition) && rows.some((row) => !this.#ownIds.has(row.message_id)),
    )
  }

  /** Returns true if there is a message to read. Also reads the due times of delayed and parked messages. */
  async #probe(): Promise<boolean> {
    const { store, outbox, counts, partitions } = this.#context
    this.#due.beforeProbe(this.#pollInterval.pauseMs)
    counts.reads++
    const [seen] = await this.#due.floor.poll(
      (floorMs) => store.read<OutboxProbe>(probeOutbox(store, outbox, [...partitions.keys()], floorMs)),
      (found) => found.map((row) => row.delayed_ms),
    )
    this.#due.afterProbe(seen)
    counts.emptyReads++
    return Number(seen?.ready) === 1
  }

  /** Reads once and publishes the result. */
  async #read(): Promise<readonly Chunk[]> {
    const { clock, dialect } = this.#context.store
    const startedMs = clock.monotonic()
    const chunks = await this.#reader.read()
    const rowsFound = chunks.reduce((sum, { rows }) => sum + rows.length, 0)
    const intervalMs = readIntervalMs(rowsFound, this.#context.options, batchPauseMs(dialect))
    this.#nextReadAtMs = startedMs + intervalMs
    this.#isAboveFloors ||= rowsFound > 0
    const sending = chunks.map((chunk) => this.#publisher.send(chunk))
    if (intervalMs === 0) void Promise.all(sending).then(() => this.#endPause())
    return chunks
  }

  /**
   * While a batch of a backlog is being published, a poll only reads the other partitions. If it finds little, it
   * starts a pause, which must not delay the backlog's next batch.
   */
  #endPause(): void {
    this.#nextReadAtMs = 0
    this.#context.wakeup.notify()
  }
}

/**
 * How long the relay waits for messages in flight before it hands over a partition. Also the default
 * `drainTimeoutMs` of `stop`.
 */
export const RELAY_DRAIN_MS = 5_000
