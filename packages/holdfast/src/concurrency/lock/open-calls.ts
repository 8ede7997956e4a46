/**
 * Tracks the calls of one `createLocks`, so that `close` never releases a lock under a running callback.
 *
 * A call is `waiting` until it has its lock. A call of `withLock` is then `running` until its callback has ended. Other
 * calls are `holding` until their lock is released or lost.
 *
 * `close` refuses waiting calls, releases the locks of holding calls, and waits for the rest. Work that is still finishing
 * may need further locks, so the calls of running callbacks and of workers are never refused. A worker can make such a call
 * after `close` has returned. The engine then connects again, and closes when no call is left.
 *
 * If a callback outlasts `drainTimeoutMs`, its signal fires and its renewals stop. Its lock is not released, so the callback
 * has the rest of its lease to react.
 */

import { setMaxListeners } from 'node:events'
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { isRunByWorker } from '../../core/diagnostics/channels.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { type Deferred, deferred } from '../../core/time/deferred.ts'
import { after } from '../../core/time/timer.ts'
import type { KeptLock, LockKeeper } from './renewal.ts'

interface Call {
  /** The running callbacks that have led to this call. */
  readonly callers: readonly Call[]
  readonly isRefusable: boolean
  /** Ends the wait for the lock. */
  readonly refusal: AbortController
  state: 'waiting' | 'running' | 'holding'
  lock?: KeptLock
  /** True if its callback has called `close`. */
  isClosing?: boolean
  /** Created when a `close` waits for the call. */
  ended?: Deferred<void>
}

/** Asks for a lock until `signal` aborts. Returns undefined if the lock was not free. */
export type RequestLock = (signal: AbortSignal | undefined) => Promise<KeptLock | undefined>

const callbacks = new AsyncVariable<readonly Call[]>()

export class OpenCalls {
  readonly #keeper: LockKeeper
  readonly #calls = new Set<Call>()
  /** The locks of leaders. Their candidates campaign until their worker stops, so `close` does not wait for them. */
  readonly #terms = new Set<KeptLock>()
  /** Most calls share this controller, because creating a signal is expensive. */
  readonly #sharedRefusal = new AbortController()
  #isClosed = false
  #engineClosed: Promise<void> | undefined

  constructor(keeper: LockKeeper) {
    this.#keeper = keeper
    setMaxListeners(0, this.#sharedRefusal.signal)
  }

  /** Returns a lock that the caller releases. @throws LOCK_ENGINE_UNUSABLE after `close` */
  async hold(request: RequestLock, signal: AbortSignal | undefined): Promise<KeptLock | undefined> {
    const call = this.#begin(signal)
    return this.#request(call, request, signal, 'holding')
  }

  /** Runs `work` under the lock. Returns undefined if the lock was not free. @throws like `hold` */
  async run<T>(
    request: RequestLock,
    signal: AbortSignal | undefined,
    work: (lock: KeptLock) => T | PromiseLike<T>,
  ): Promise<{ readonly value: T } | undefined> {
    const call = this.#begin(signal)
    const lock = await this.#request(call, request, signal, 'running')
    if (lock === undefined) return undefined
    try {
      return { value: await callbacks.run([...call.callers, call], async () => work(lock)) }
    } finally {
      call.state = 'holding'
      await lock[Symbol.asyncDispose]()
      if (this.#isClosed) await release([...this.#calls].filter(({ callers }) => callers.includes(call)))
      this.#end(call)
    }
  }

  async campaign(request: RequestLock, signal: AbortSignal | undefined): Promise<KeptLock | undefined> {
    const lock = await request(signal)
    if (lock === undefined) return undefined
    this.#terms.add(lock)
    lock.onEnded = () => this.#terms.delete(lock)
    return lock
  }

  async close(drainTimeoutMs: number): Promise<void> {
    const own = this.#runningCallbacks()
    for (const call of own) call.isClosing = true
    const calls = [...this.#calls]
    this.#isClosed = true
    for (const call of calls) if (call.isRefusable) this.#refuse(call)

    const timeout = after(this.#keeper.engine.clock, drainTimeoutMs, () => this.#abandon(calls))
    void Promise.all(calls.map(endOf)).then(() => timeout.cancel())
    // A callback must not wait for itself, nor for a call that may be waiting for it.
    const awaited =
      own.length === 0 ? calls : calls.filter((call) => call.state === 'running' && !call.isClosing)
    await Promise.all([release(calls), this.#endTerms(), ...awaited.map(endOf)])
    await this.#closeEngineIfUnused()
  }

  #begin(signal: AbortSignal | undefined): Call {
    const callers = this.#runningCallbacks()
    const isRefusable = callers.length === 0 && !isRunByWorker()
    if (this.#isClosed && isRefusable) throw this.#closedError()
    if (this.#engineClosed !== undefined) this.#keeper.engine.reopen?.()
    this.#engineClosed = undefined
    const refusal = isRefusable && signal === undefined ? this.#sharedRefusal : new AbortController()
    const call: Call = { callers, isRefusable, refusal, state: 'waiting' }
    this.#calls.add(call)
    return call
  }

  async #request(
    call: Call,
    request: RequestLock,
    signal: AbortSignal | undefined,
    next: 'holding' | 'running',
  ): Promise<KeptLock | undefined> {
    const refusal = call.refusal.signal
    // `AbortSignal.any` would leave a reference in a long-lived signal for each call.
    const forward = () => call.refusal.abort(signal?.reason)
    if (signal?.aborted) forward()
    signal?.addEventListener('abort', forward)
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
      signal?.removeEventListener('abort', forward)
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

  /** Gives up `calls`, and the calls that their callbacks have made since. */
  #abandon(calls: readonly Call[]): void {
    const late = [...this.#calls].filter((call) => [call, ...call.callers].some((one) => calls.includes(one)))
    for (const call of late) {
      if (call.lock === undefined) this.#refuse(call)
      else {
        const fields = { lock: call.lock.name }
        this.#keeper.log.warn(
          'a lock is still in use after the time limit of close; it expires by itself',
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
    this.#engineClosed ??= this.#endTerms().then(() => {
      if (this.#calls.size > 0) return undefined
      this.#keeper.leaseDeadlines.clear()
      return this.#keeper.engine.close()
    })
    return this.#engineClosed
  }

  #endTerms(): Promise<unknown> {
    return Promise.all([...this.#terms].map((lock) => lock[Symbol.asyncDispose]()))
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

/** Releases the locks of those holding calls that no running callback has made. */
function release(calls: readonly Call[]): Promise<unknown> {
  const free = calls.filter(
    ({ state, callers }) => state === 'holding' && callers.every((caller) => caller.state !== 'running'),
  )
  return Promise.all(free.map(({ lock }) => lock?.[Symbol.asyncDispose]()))
}

function endOf(call: Call): Promise<void> {
  call.ended ??= deferred<void>()
  return call.ended.promise
}
