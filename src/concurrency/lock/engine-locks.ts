/** Implements `Locks` on any engine. */
import * as v from 'valibot'
import { asOwnWork, channels } from '../../core/diagnostics/channels.ts'
import type { Log } from '../../core/diagnostics/log.ts'
import { type ErrorDetails, HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { within } from '../../core/time/timer.ts'
import { type Check, checkArguments, isCount, isFunction, isName } from '../../core/validation/arguments.ts'
import {
  abortSignal,
  count,
  durationMs,
  type EntriesOf,
  resolveOptions,
  storedName,
} from '../../core/validation/option-schemas.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import { LeaseDeadlines } from '../../primitives/lease/lease-deadline.ts'
import { uniqueOwner } from '../../primitives/lease/owner.ts'
import { DRAIN_TIMEOUT_MS, resolveDrainTimeoutMs } from '../../primitives/worker/drain.ts'
import type { Store } from '../../store/store.ts'
import { acquireLock } from './acquire.ts'
import type { LockEngine, LockInfo, LockRequest } from './engine.ts'
import { nonRetryableError } from './errors.ts'
import { fenceCaller } from './fence-caller.ts'
import { Fencing, heldWithName } from './fencing.ts'
import type { ExclusiveLock, HeldLock, LockSet, SemaphorePermit, SharedLock } from './held-lock.ts'
import { LocalQueues } from './local-queue.ts'
import { toLockSet } from './lock-set.ts'
import type { AcquireLockOptions, Locks, SemaphoreOptions, TryAcquireOptions } from './locks.ts'
import { LOCK_OBSERVER, type LockObserver } from './observer.ts'
import { OpenCalls, type OpenLock, type RequestLock } from './open-calls.ts'
import type { KeptLock, LockKeeper } from './renewal.ts'
import { acquireInTransaction, enclosingKeepers } from './until-commit.ts'

const TryOptions = v.object({
  ttlMs: v.optional(durationMs()),
  signal: v.optional(abortSignal),
} satisfies EntriesOf<TryAcquireOptions>)
const WaitOptions = v.object({
  ...TryOptions.entries,
  waitTimeoutMs: v.optional(durationMs({ min: 0 }), 30_000),
} satisfies EntriesOf<AcquireLockOptions>)
const TryPermitOptions = v.object({ ...TryOptions.entries, permits: count(1, 1_000) })
const PermitOptions = v.object({
  ...WaitOptions.entries,
  ...TryPermitOptions.entries,
} satisfies EntriesOf<SemaphoreOptions>)
const ReleaseLockSchema = v.object({ holder: v.optional(storedName(1_000)) })
const ListOptions = v.object({ limit: v.optional(count(1, 1_000_000), 1_000) })

/** The timeout of `list`, `show` and `forceRelease`. */
const ADMINISTER_MS = 10_000

type Kind = Pick<LockRequest, 'mode' | 'limit'>
type Waiting = v.InferOutput<typeof WaitOptions>
const EXCLUSIVE: Kind = { mode: 'exclusive', limit: 1 }
const SHARED: Kind = { mode: 'shared', limit: Number.POSITIVE_INFINITY }

export class EngineLocks implements Locks {
  readonly engine: LockEngine
  readonly [INTERNALS]: { readonly log: Log }
  /** The store that fences exclusive locks. */
  readonly #store: Store | undefined
  readonly #owner: string
  readonly #keeper: LockKeeper
  readonly #queues: LocalQueues
  readonly #calls: OpenCalls
  #count = 0

  constructor(engine: LockEngine, log: Log, label?: string, queues = new LocalQueues(), store?: Store) {
    this.#queues = queues
    this.engine = engine
    this[INTERNALS] = { log }
    this.#store = store
    this.#owner = uniqueOwner(label)
    this.#keeper = { engine, log, leaseDeadlines: new LeaseDeadlines(engine.clock) }
    this.#calls = new OpenCalls(this.#keeper)
  }

  acquire(name: string, options?: AcquireLockOptions): Promise<ExclusiveLock>
  acquire(names: readonly string[], options?: AcquireLockOptions): Promise<LockSet>
  async acquire(
    name: string | readonly string[],
    given?: AcquireLockOptions & { readonly [LOCK_OBSERVER]?: LockObserver },
  ): Promise<ExclusiveLock | LockSet> {
    const options = resolveOptions('locks.acquire', WaitOptions, given)
    const observer = given?.[LOCK_OBSERVER]
    const acquire = () =>
      Array.isArray(name)
        ? this.#acquireAll(name, options)
        : this.#acquire<ExclusiveLock>('locks.acquire', name as string, EXCLUSIVE, options, observer)
    return observer === undefined
      ? this.#fenceCaller<ExclusiveLock | LockSet>('locks.acquire', acquire)
      : acquire()
  }

  async withLock<T>(
    name: string,
    work: (lock: ExclusiveLock) => T | PromiseLike<T>,
    given?: AcquireLockOptions,
  ): Promise<T> {
    checkArguments('locks.withLock', isFunction('the work', work))
    const { ttlMs, waitTimeoutMs, signal } = resolveOptions('locks.withLock', WaitOptions, given)
    const request = this.#requester(this.#request('locks.withLock', name, EXCLUSIVE, ttlMs), waitTimeoutMs)
    const ran = await this.#calls.run(request, signal, (lock) => {
      const run = () => work(lock as HeldLock as ExclusiveLock)
      return lock.fencing?.run(run) ?? run()
    })
    if (ran === undefined) throw new HoldfastError('LOCK_NOT_ACQUIRED', { name, waitTimeoutMs })
    return ran.value
  }

  async tryAcquire(name: string, given?: TryAcquireOptions): Promise<ExclusiveLock | undefined> {
    const options = resolveOptions('locks.tryAcquire', TryOptions, given)
    return this.#fenceCaller('locks.tryAcquire', () =>
      this.#try<ExclusiveLock>('locks.tryAcquire', name, EXCLUSIVE, options),
    )
  }

  async acquireShared(name: string, given?: AcquireLockOptions): Promise<SharedLock> {
    const options = resolveOptions('locks.acquireShared', WaitOptions, given)
    return this.#acquire('locks.acquireShared', name, SHARED, options)
  }

  async tryAcquireShared(name: string, given?: TryAcquireOptions): Promise<SharedLock | undefined> {
    const options = resolveOptions('locks.tryAcquireShared', TryOptions, given)
    return this.#try('locks.tryAcquireShared', name, SHARED, options)
  }

  async acquirePermit(name: string, given: SemaphoreOptions): Promise<SemaphorePermit> {
    const options = resolveOptions('locks.acquirePermit', PermitOptions, given)
    return this.#acquire('locks.acquirePermit', name, { mode: 'semaphore', limit: options.permits }, options)
  }

  async tryAcquirePermit(
    name: string,
    given: Omit<SemaphoreOptions, 'waitTimeoutMs'>,
  ): Promise<SemaphorePermit | undefined> {
    const options = resolveOptions('locks.tryAcquirePermit', TryPermitOptions, given)
    return this.#try('locks.tryAcquirePermit', name, { mode: 'semaphore', limit: options.permits }, options)
  }

  async list(given?: { readonly limit?: number }): Promise<LockInfo[]> {
    return this.#administer(
      { action: 'list' },
      this.engine.list(resolveOptions('locks.list', ListOptions, given)),
    )
  }

  async show(name: string): Promise<LockInfo | undefined> {
    checkArguments('locks.show', isName('name', name))
    return this.#administer({ action: 'show', name }, this.engine.show(name))
  }

  async forceRelease(name: string, given?: { readonly holder?: string }): Promise<LockInfo | undefined> {
    checkArguments('locks.forceRelease', isName('name', name))
    const { holder } = resolveOptions('locks.forceRelease', ReleaseLockSchema, given)
    this.engine.checkCaller?.('locks.forceRelease')
    return this.#administer({ action: 'release', name }, this.engine.forceRelease(name, holder))
  }

  async close(given?: { readonly drainTimeoutMs?: number }): Promise<void> {
    await this.#calls.close(resolveDrainTimeoutMs('locks.close', given, DRAIN_TIMEOUT_MS))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #fenceCaller<L extends ExclusiveLock | LockSet | undefined>(
    subject: string,
    acquire: () => Promise<L>,
  ): Promise<L> {
    if (this.#store === undefined) return acquire()
    return fenceCaller(subject, acquire as () => Promise<OpenLock | LockSet | undefined>) as Promise<L>
  }

  async #administer<T>(details: ErrorDetails<'LOCK_ENGINE_UNAVAILABLE'>, reply: Promise<T>): Promise<T> {
    try {
      return await within(this.engine.clock, ADMINISTER_MS, reply)
    } catch (cause) {
      if (isHoldfastError(cause)) throw cause
      const outcome = details.action === 'release' ? 'unknown' : 'not-applied'
      throw (
        nonRetryableError(this.engine, cause) ??
        new HoldfastError('LOCK_ENGINE_UNAVAILABLE', details, { cause, outcome })
      )
    }
  }

  async #acquireAll(names: readonly string[], options: Waiting): Promise<LockSet> {
    const { clock } = this.engine
    checkArguments('locks.acquire', isCount('the number of names', names.length, 1, 100))
    checkArguments(
      'locks.acquire',
      ...Array.from(names, (name) => isName('each name', name)), // `map` would skip holes.
      new Set(names).size === names.length || 'names must not contain duplicates',
    )
    const endMs = clock.monotonic() + options.waitTimeoutMs
    const locks: ExclusiveLock[] = []
    try {
      // All callers acquire in the same order, so that they cannot deadlock.
      for (const name of [...names].sort()) {
        const waitTimeoutMs = Math.max(0, Math.ceil(endMs - clock.monotonic()))
        locks.push(await this.#acquire('locks.acquire', name, EXCLUSIVE, { ...options, waitTimeoutMs }))
      }
    } catch (error) {
      await Promise.all(locks.map((lock) => lock[Symbol.asyncDispose]()))
      throw error
    }
    return toLockSet(locks)
  }

  async #acquire<L extends HeldLock>(
    subject: string,
    name: string,
    kind: Kind,
    { ttlMs, waitTimeoutMs, signal }: Waiting,
    observer?: LockObserver,
  ): Promise<L> {
    const request = this.#requester(this.#request(subject, name, kind, ttlMs), waitTimeoutMs, observer)
    const lock = await (observer === undefined
      ? this.#calls.hold(request, signal)
      : this.#calls.campaign(request, signal))
    if (lock === undefined) throw new HoldfastError('LOCK_NOT_ACQUIRED', { name, waitTimeoutMs })
    return lock as HeldLock as L
  }

  #try<L extends HeldLock>(
    subject: string,
    name: string,
    kind: Kind,
    { ttlMs, signal }: Omit<Waiting, 'waitTimeoutMs'>,
  ) {
    const request = this.#requester(this.#request(subject, name, kind, ttlMs), 0)
    return this.#calls.hold(request, signal) as Promise<L | undefined>
  }

  #requester(request: LockRequest, waitTimeoutMs: number, observer?: LockObserver): RequestLock {
    const { name, mode } = request
    const { engine } = this
    const acquire = async (waitTimeoutMs: number, signal: AbortSignal | undefined) => {
      const options = { waitTimeoutMs, signal, observer }
      const run = () => asOwnWork(() => acquireLock(this.#keeper, this.#queues, request, options))
      const call = { name, mode, engine: engine.name }
      // Do not trace election candidates, because their long waits would look like lock contention.
      const lock = await (observer === undefined
        ? channels.lock.trace(call, run, (lock) => ({ acquired: lock !== undefined }))
        : run())
      if (lock !== undefined && request.fencedIn !== undefined)
        lock.fencing = new Fencing(engine, this.#store as Store, lock)
      return lock
    }
    return async (signal) => {
      const record = (lock: KeptLock, leftMs: number) => this.#record(lock, leftMs, signal, observer)
      for (const held of heldWithName(engine, name)) held.noteRequest(waitTimeoutMs > 0)
      const keepers = observer === undefined ? enclosingKeepers() : []
      if (keepers.length > 0) {
        const onKept = (lock: KeptLock) => this.#calls.keep(lock)
        const place = this.#queues
        return acquireInTransaction(keepers, {
          name,
          mode,
          engine,
          place,
          waitTimeoutMs,
          signal,
          acquire,
          record,
          onKept,
        })
      }
      const endMs = engine.clock.monotonic() + waitTimeoutMs
      const lock = await acquire(waitTimeoutMs, signal)
      if (lock?.fencing === undefined || lock.recordedAs !== undefined) return lock
      let isRecorded = false
      try {
        isRecorded = await record(lock, endMs - engine.clock.monotonic())
      } finally {
        if (!isRecorded) await lock[Symbol.asyncDispose]()
      }
      return isRecorded ? lock : undefined
    }
  }

  async #record(
    { name, fencing }: KeptLock,
    waitTimeoutMs: number,
    signal: AbortSignal | undefined,
    observer: LockObserver | undefined,
  ): Promise<boolean> {
    const onOutage = (error: unknown) =>
      observer === undefined
        ? this.#keeper.log.warn('could not record the token of a lock; retrying', {
            lock: name,
            error,
            isRetried: true,
          })
        : observer.failed(error)
    return fencing === undefined || asOwnWork(() => fencing.record(waitTimeoutMs, signal, onOutage))
  }

  #request(subject: string, name: string, { mode, limit }: Kind, given: number | undefined): LockRequest {
    checkArguments(subject, isName('name', name), isTtlOf(this.engine, given))
    this.engine.checkCaller?.(subject)
    const ttlMs = Math.floor(given ?? this.engine.ttlBounds().defaultMs)
    this.#count += 1
    return {
      name,
      holder: `${this.#owner}/${this.#count}`,
      mode,
      limit,
      ttlMs,
      isDefaultTtl: given === undefined,
      fencedIn: mode === 'exclusive' ? this.#store : undefined,
    }
  }
}

export function isTtlOf(engine: LockEngine, ttlMs: number | undefined): Check {
  const { minMs, maxMs } = engine.ttlBounds()
  return (
    ttlMs === undefined ||
    (ttlMs >= minMs && ttlMs <= maxMs) ||
    `ttlMs must be from ${minMs} to ${maxMs} milliseconds with ${engine.name}, got ${ttlMs}`
  )
}
