/**
 * Tracks the calls of one `createLocks`, so that `close` never releases a lock while the code that it
 * protects is known to be running.
 *
 * A call is `waiting` until it has its lock. A call of `withLock` is then `running` until its callback has ended. Other
 * calls are `holding` until their lock is released or lost.
 *
 * `close` rejects waiting calls, releases the locks of holding calls, and waits for the rest. A callback that
 * is still finishing may need more locks, so its calls are never rejected.
 *
 * `close` does not affect calls from code that a worker is running, such as a job or an election candidate.
 * `close` does not wait for them either, because they may last until the worker stops. If that code ends
 * without releasing a lock, the lock is released then. A worker can also make a call after `close` has
 * returned. The engine then connects again, and closes when no call is left.
 *
 * If a callback outlasts `drainTimeoutMs`, its signal fires and its renewals stop. Its lock is not released, so the callback
 * has the rest of its lease to react.
 */

import { setMaxListeners } from 'node:events'
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { WorkerCode, workerCode } from '../../core/diagnostics/worker-code.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { whenAborted } from '../../core/time/abort.ts'
import { type Deferred, deferred } from '../../core/time/deferred.ts'
import { after } from '../../core/time/timer.ts'
import type { LockUse } from './lock-use.ts'
import type { KeptLock, LockKeeper } from './renewal.ts'

export type OpenLock = KeptLock | LockUse

interface Call {
  /** The running `withLock` calls inside which this call was made. */
  readonly callers: readonly Call[]
  /** The job, handler or other worker callback that made this call. */
  readonly code: WorkerCode | undefined
  /** Ends the wait for the lock. */
  readonly refusal: AbortController
  state: 'waiting' | 'running' | 'holding'
  lock?: OpenLock
  /** True if the callback of this `withLock` call has called `close`. */
  isClosing?: boolean
  /** Created when a `close` waits for the call. */
  ended?: Deferred<void>
}

/** Asks for a lock until `signal` aborts. Returns undefined if the lock was not free. */
export type RequestLock = (signal: AbortSignal | undefined) => Promise<OpenLock | undefined>

const callbacks = new AsyncVariable<readonly Call[]>()

export class OpenCalls {
  readonly #keeper: LockKeeper
  readonly #calls = new Set<Call>()
  /** The worker callbacks whose locks will be released when they finish. */
  readonly #watched = new WeakSet<WorkerCode>()
  /** Most calls share this controller, because creating a signal is expensive. */
  readonly #sharedRefusal = new AbortController()
  #isClosed = false
  #engineClosed: Promise<void> | undefined

  constructor(keeper: LockKeeper) {
    this.#keeper = keeper
    setMaxListeners(0, this.#sharedRefusal.signal)
  }

  /** Returns a lock that the caller releases. @throws LOCK_ENGINE_UNUSABLE after `close` */
  async hold(request: RequestLock, signal: AbortSignal | undefined): Promise<OpenLock | undefined> {
    const call = this.#begin(signal)
    return this.#request(call, request, signal, 'holding')
  }

  /** Runs `work` under the lock. Returns undefined if the lock was not free. @throws like `hold` */
  async run<T>(
    request: RequestLock,
    signal: AbortSignal | undefined,
    work: (lock: OpenLock) => T | PromiseLike<T>,
  ): Promise<{ readonly value: T } | undefined> {
    const call = this.#begin(signal)
    const lock = await this.#request(call, request, signal, 'running')
    if (lock === undefined) return undefined
    try {
      return { value: await callbacks.run([...call.callers, call], async () => work(lock)) }
    } finally {
      call.state = 'holding'
      await lock[Symbol.asyncDispose]()
      if (lock.isHeld()) this.keep(lock)
      if (this.#isClosed && !isOfRunningCode(call))
        await release([...this.#calls].filter(({ callers }) => callers.includes(call)))
      this.#end(call)
    }
  }

  /**
   * Like `hold`, but for an election candidate. A candidate always releases its own lock, so `close` never
   * does.
   */
  async campaign(request: RequestLock, signal: AbortSignal | undefined): Promise<OpenLock | undefined> {
    return this.#request(this.#begin(signal, new WorkerCode()), request, signal, 'holding')
  }

  /** Keeps the engine open for a lock that a transaction will release. `close` neither releases it nor waits for it. */
  keep(lock: OpenLock): void {
    const call = this.#begin(undefined, new WorkerCode())
    call.lock = lock
    call.state = 'holding'
    lock.onEnded = () => this.#end(call)
  }

  async close(drainTimeoutMs: number): Promise<void> {
    const own = this.#runningCallbacks()
    for (const call of own) call.isClosing = true
    // A job that calls `close` gives up its own locks, but not those of other jobs.
    const calls = [...this.#calls].filter(
      (call) => !isOfRunningCode(call) || call.code === workerCode().get(),
    )
    this.#isClosed = true
    for (const call of calls) if (isRefusable(call)) this.#refuse(call)
    for (const { code } of this.#calls) this.#closeCallsAfter(code)

    const timeout = after(this.#keeper.engine.clock, drainTimeoutMs, () => this.#abandon(calls))
    void Promise.all(calls.map(endOf)).then(() => timeout.cancel())
    // A callback must not wait for itself, nor for a call that may be waiting for it.
    const awaited =
      own.length === 0 ? calls : calls.filter((call) => call.state === 'running' && !call.isClosing)
    await Promise.all([release(calls), ...awaited.map(endOf)])
    await this.#closeEngineIfUnused()
  }

  #closeCallsAfter(code: WorkerCode | undefined): void {
    if (code === undefined || this.#watched.has(code)) return
    this.#watched.add(code)
    code.onEnded(() => {
      const left = [...this.#calls].filter((call) => call.code === code)
      for (const call of left) if (isRefusable(call)) this.#refuse(call)
      void release(left)
    })
  }

  #begin(signal: AbortSignal | undefined, code = workerCode().get()): Call {
    const callers = this.#runningCallbacks()
    const mayBeRefused = isRefusable({ callers, code })
    if (this.#isClosed && mayBeRefused) throw this.#closedError()
    if (this.#isClosed) this.#closeCallsAfter(code)
    if (this.#engineClosed !== undefined) this.#keeper.engine.reopen?.()
    this.#engineClosed = undefined
    const refusal = mayBeRefused && signal === undefined ? this.#sharedRefusal : new AbortController()
    const call: Call = { callers, code, refusal, state: 'waiting' }
    this.#calls.add(call)
    return call
  }

  async #request(
    call: Call,
    request: RequestLock,
    signal: AbortSignal | undefined,
    next: 'holding' | 'running',
  ): Promise<OpenLock | undefined> {
    const refusal = call.refusal.signal
    const forward = () => call.refusal.abort(signal?.reason)
    if (signal?.aborted) forward()
    const unlink = signal && whenAborted(signal, forward)
    try {
      const lock = await request(refusal)
      if (lock === undefined) return undefined
      if (refusal.aborted) {
        await lock[Symbol.asyncDispose]()
        throw refusal.reason
      }
      call.lock = lock
      call.state = next
      if (next === 'holding') lock.onEnded = () => this.#end(call)
      if (next === 'holding' && !lock.isHeld()) this.#end(call)
      return lock
    } finally {
      unlink?.()
      if (call.lock === undefined) this.#end(call)
    }
  }

  #end(call: Call): void {
    if (!this.#calls.delete(call)) return
    call.ended?.resolve()
    if (!this.#isClosed) return
    this.#closeEngineIfUnused()?.catch((error: unknown) =>
      this.#keeper.log.warn('could not close the connections of the locks', { error }),
    )
  }

  /**
   * Runs when the timeout of `close` expires. Rejects those of `calls` that are still waiting, and stops
   * renewing the locks of the others. This includes calls nested inside their callbacks.
   */
  #abandon(calls: readonly Call[]): void {
    const late = [...this.#calls].filter((call) => [call, ...call.callers].some((one) => calls.includes(one)))
    for (const call of late) {
      if (call.lock === undefined) this.#refuse(call)
      else {
        const fields = { lock: call.lock.name }
        this.#keeper.log.warn(
          'a lock is still in use after the drain timeout of close; it expires by itself',
          fields,
        )
        call.lock.end('the locks were closed, and the work did not finish in time')
        this.#end(call)
      }
    }
  }

  #refuse(call: Call): void {
    if (call.state === 'waiting') call.refusal.abort(this.#closedError())
  }

  #closeEngineIfUnused(): Promise<void> | undefined {
    if (this.#calls.size > 0) return undefined
    this.#engineClosed ??= Promise.resolve().then(() => {
      if (this.#calls.size > 0) return undefined
      this.#keeper.leaseDeadlines.clear()
      return this.#keeper.engine.close()
    })
    return this.#engineClosed
  }

  #runningCallbacks(): Call[] {
    return callbacks.get()?.filter((call) => call.state === 'running' && this.#calls.has(call)) ?? []
  }

  #closedError(): Error {
    return new HoldfastError('LOCK_ENGINE_UNUSABLE', {
      engine: this.#keeper.engine.name,
      reason: 'locks.close() was called',
      remedy: 'close the locks after the last request that needs them',
    })
  }
}

function isOfRunningCode({ code }: Pick<Call, 'code'>): boolean {
  return code !== undefined && !code.hasEnded
}

function isRefusable(call: Pick<Call, 'callers' | 'code'>): boolean {
  return call.callers.length === 0 && !isOfRunningCode(call)
}

/** Releases the locks of calls in the `holding` state, except those that were made inside a running callback. */
function release(calls: readonly Call[]): Promise<unknown> {
  const free = calls.filter(
    ({ state, callers }) => state === 'holding' && callers.every((caller) => caller.state !== 'running'),
  )
  return Promise.all(free.map(({ lock }) => lock && takeAway(lock)))
}

/** The holder may still be running, so its writes stay fenced until it releases the lock itself. */
function takeAway(lock: OpenLock): Promise<void> {
  const { isReleased } = lock
  const released: Promise<void> = Object.getPrototypeOf(lock)[Symbol.asyncDispose].call(lock)
  lock.isReleased = isReleased
  return released
}

function endOf(call: Call): Promise<void> {
  call.ended ??= deferred<void>()
  return call.ended.promise
}
