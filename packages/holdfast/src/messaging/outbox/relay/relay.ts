import * as v from 'valibot'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { aborted, anySignal, orAbort, throwIfAborted } from '../../../core/time/abort.ts'
import { deferred } from '../../../core/time/deferred.ts'
import { abortSignal, resolveOptions } from '../../../core/validation/option-schemas.ts'
import { uniqueOwner } from '../../../primitives/lease/owner.ts'
import { leaseTables } from '../../../primitives/lease/tables.ts'
import { type Background, background, type Life } from '../../../primitives/worker/background.ts'
import type { Health } from '../../../primitives/worker/health.ts'
import { requireRevision } from '../../../store/migrations/migration-runner.ts'
import type { Store } from '../../../store/store.ts'
import { deadLetterTables } from '../../dead-letters/tables.ts'
import { notifyOf } from '../announcements.ts'
import type { ResolvedOutboxOptions } from '../outbox-options.ts'
import { outboxTables } from '../tables.ts'
import type { RelaySetup } from './relay-context.ts'
import { RELAY_DRAIN_MS, RelayLoop } from './relay-loop.ts'
import { type RelayOptions, resolveRelayOptions } from './relay-options.ts'
import { readReady } from './relay-statements.ts'
import { type OutboxTotals, type RelayStats, ratePerSecond } from './stats.ts'

export interface Relay extends Background {
  /**
   * Publishes all messages that can be published now, and returns how many the broker has stored. It skips
   * the partitions of other relays, and delayed or parked messages that are not due.
   *
   * If the relay has not started yet, for example because the database is unavailable, the call waits. A
   * manual relay throws instead.
   * @throws BROKER_UNAVAILABLE or an error of the store if the relay could not continue; RELAY_STOPPED
   */
  drainOnce(options?: DrainOptions): Promise<number>
  stats(): RelayStats
}

const DrainOptions = v.object({ signal: v.optional(abortSignal) })
type DrainOptions = v.InferInput<typeof DrainOptions>

const TABLES = [outboxTables, deadLetterTables, leaseTables]

/** The table check has a timeout, so that the relay logs a warning if a migration blocks the check. */
const CHECK_TABLES = { readOnly: true, isolation: 'read-committed', timeoutMs: 5_000 } as const

export class OutboxRelay implements Relay {
  readonly #setup: RelaySetup
  readonly #worker: Background
  #loop: RelayLoop | undefined
  /** A manual relay starts one worker for each `drainOnce` call. This is the latest worker. */
  #drain: Background | undefined
  #drained: Promise<unknown> = Promise.resolve()

  /** Only tests pass `read`. They replace `readReady` with a faulty query, to show which guarantees break. */
  constructor(
    store: Store,
    outbox: ResolvedOutboxOptions,
    given: RelayOptions,
    totals: OutboxTotals,
    read: typeof readReady = readReady,
  ) {
    const options = resolveRelayOptions(given)
    if (options.listen !== undefined) notifyOf(store, 'relay({ listen })')
    const counts = { relayed: 0, retries: 0, deadLetters: 0, reads: 0, emptyReads: 0 }
    const owner = uniqueOwner(options.owner)
    this.#setup = { store, outbox, options, owner, counts, totals, readReady: read }
    const { autostart, manual, signal } = options
    this.#worker = this.#background(
      // A manual relay listens to the signal only during a drain.
      { autostart: autostart && !manual, signal: manual ? undefined : signal },
      (life) => this.#run(life),
    )
  }

  get ready(): Promise<void> {
    return this.#worker.ready
  }

  get done(): Promise<void> {
    return this.#worker.done
  }

  start(): void {
    if (!this.#setup.options.manual) this.#worker.start()
  }

  health(): Health {
    return this.#worker.health()
  }

  async drainOnce(given: DrainOptions = {}): Promise<number> {
    const { signal } = resolveOptions('relay.drainOnce', DrainOptions, given)
    throwIfAborted(signal)
    const { counts, options } = this.#setup
    const before = counts.relayed
    if (options.manual) {
      const drain = this.#drained.then(() => this.#drainManually(signal))
      this.#drained = drain.catch(() => {})
      await drain
    } else await orAbort(this.#drainRunning(), signal)
    return counts.relayed - before
  }

  stats(): RelayStats {
    const { store, owner, counts, totals } = this.#setup
    const { relayed, retries, deadLetters, reads, emptyReads } = counts
    return {
      owner,
      partitions: this.#loop?.partitions.size ?? 0,
      relayed,
      relayedPerSecond: ratePerSecond(totals.relayed, store.clock),
      retries,
      deadLetters,
      inFlight: this.#loop?.inFlight ?? 0,
      reads,
      emptyReads,
    }
  }

  async stop(options?: { readonly drainTimeoutMs?: number }): Promise<void> {
    await Promise.all([this.#worker.stop(options), this.#drain?.stop(options)])
    await this.#drained
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  #background(
    more: { readonly autostart: boolean; readonly signal: AbortSignal | undefined },
    run: (life: Life) => Promise<void>,
  ): Background {
    const { store, outbox, options } = this.#setup
    const { log } = options
    return background(
      {
        name: 'relay',
        fields: { outbox: outbox.name },
        clock: store.clock,
        // A manual relay starts and stops with each drain, so these events are logged at debug level.
        log: options.manual ? { ...log, info: log.debug } : log,
        drainTimeoutMs: RELAY_DRAIN_MS,
        ...more,
      },
      run,
    )
  }

  async #run(life: Life, onLoop?: (loop: RelayLoop) => void): Promise<void> {
    const { store } = this.#setup
    await store.transaction(
      async (tx) => {
        for (const set of TABLES) await requireRevision(tx, set)
      },
      { ...CHECK_TABLES, signal: life.stopping },
    )
    if (life.stopping.aborted) return
    this.#loop = new RelayLoop(life, this.#setup)
    onLoop?.(this.#loop)
    await this.#loop.run()
  }

  async #drainRunning(): Promise<void> {
    await this.#worker.ready
    if (this.health().state === 'failed') await this.#worker.done
    if (this.health().state === 'stopped') throw new HoldfastError('RELAY_STOPPED', undefined)
    await this.#loop?.pollUntilIdle()
  }

  /** Starts a temporary worker that acquires all free partitions, and stops it when it is idle. */
  async #drainManually(given: AbortSignal | undefined): Promise<void> {
    const signal = anySignal(given, this.#setup.options.signal)
    throwIfAborted(signal)
    if (this.health().state === 'stopped') throw new HoldfastError('RELAY_STOPPED', undefined)
    const idle = deferred<void>()
    const drain = this.#background({ autostart: true, signal }, async (life) => {
      try {
        await this.#run(life, (loop) => loop.idle().then(idle.resolve, idle.reject))
        idle.reject(new HoldfastError('RELAY_STOPPED', undefined))
      } catch (error) {
        idle.reject(error)
        await aborted(life.stopping) // the caller decides about a retry
      }
    })
    this.#drain = drain
    try {
      await orAbort(idle.promise, signal)
    } finally {
      await drain.stop(signal?.aborted ? { drainTimeoutMs: 0 } : {})
    }
  }
}
