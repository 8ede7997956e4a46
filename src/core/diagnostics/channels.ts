/**
 * Holdfast's channels in `node:diagnostics_channel`. The metrics and tracing adapters subscribe to them.
 *
 * Invariant: a call behaves the same with and without subscribers. Synchronous results and errors stay
 * synchronous, and a rejection is unhandled only if the caller ignores it. Node's `tracePromise` wraps every
 * result in a promise, so `trace` publishes the events itself.
 */

import { channel } from 'node:diagnostics_channel'
import { inEmptyContext } from './async-context.ts'
import type { ChannelCalls, ContextChange } from './channel-calls.ts'
import { WorkerCode, workerCode } from './worker-code.ts'

/**
 * Lets a built-in subscriber wrap a traced call: the subscriber sets `event[AROUND]` to its wrapper function.
 * OpenTelemetry needs this because its AsyncLocalStorage is private, so `bindStore` cannot be used.
 */
export const AROUND = Symbol.for('holdfast.channels.around')

interface Surrounded {
  [AROUND]?: <T>(run: () => T) => T
}

interface Channel {
  readonly hasSubscribers: boolean
  publish(message: object): void
  runStores<T>(message: object, run: () => T): T
}

function open(name: string): Channel {
  return channel(name) as unknown as Channel
}

class Tracing<Name extends keyof ChannelCalls> {
  readonly #start: Channel
  readonly #end: Channel
  readonly #asyncStart: Channel
  readonly #asyncEnd: Channel
  readonly #error: Channel

  constructor(name: Name) {
    this.#start = open(`tracing:${name}:start`)
    this.#end = open(`tracing:${name}:end`)
    this.#asyncStart = open(`tracing:${name}:asyncStart`)
    this.#asyncEnd = open(`tracing:${name}:asyncEnd`)
    this.#error = open(`tracing:${name}:error`)
  }

  get hasSubscribers(): boolean {
    return (
      this.#start.hasSubscribers ||
      this.#end.hasSubscribers ||
      this.#asyncStart.hasSubscribers ||
      this.#asyncEnd.hasSubscribers ||
      this.#error.hasSubscribers
    )
  }

  /** Calls `run` and publishes its events. `resultOf` selects the part of the result that subscribers see. */
  trace<T>(
    call: ChannelCalls[Name],
    run: () => T,
    resultOf?: (value: Awaited<T>) => ChannelCalls[Name]['result'],
  ): T {
    return this.hasSubscribers ? this.#trace(call, run, resultOf) : run()
  }

  #trace<T>(call: object, run: () => T, resultOf: ((value: Awaited<T>) => unknown) | undefined): T {
    const succeed = (value: Awaited<T>): Awaited<T> => {
      Object.assign(call, { result: resultOf?.(value) })
      return value
    }
    const fail = (error: unknown): never => {
      this.#error.publish(Object.assign(call, { error }))
      throw error
    }
    const finish = (): void => {
      this.#asyncStart.publish(call)
      this.#asyncEnd.publish(call)
    }
    return this.#start.runStores(call, () => {
      let value: T | undefined
      try {
        value = surround(call, run)
        return (
          value instanceof Promise ? value.then(succeed, fail).finally(finish) : succeed(value as Awaited<T>)
        ) as T
      } catch (error) {
        return fail(error)
      } finally {
        this.#end.publish(call)
        if (!(value instanceof Promise)) finish()
      }
    })
  }
}

export const channels = {
  transaction: new Tracing('holdfast:transaction'),
  publish: new Tracing('holdfast:publish'),
  relay: new Tracing('holdfast:relay'),
  handle: new Tracing('holdfast:handle'),
  workAttempt: new Tracing('holdfast:work:attempt'),
  participant: new Tracing('holdfast:participant'),
  lock: new Tracing('holdfast:lock'),
  twoPhase: new Tracing('holdfast:two-phase'),
  fence: new Tracing('holdfast:fence'),
}

export const CONTEXT_CHANNEL = 'holdfast:context'
const contextChannel = open(CONTEXT_CHANNEL)

/** Runs internal work, such as polling. Tracers ignore this work and everything that it starts. */
export function asOwnWork<T>(run: () => T): T {
  return changeContext({ owner: 'holdfast' }, run)
}

/**
 * Like `asOwnWork`, for work that outlives its caller or serves many callers. It sees none of their contexts.
 */
export function asBackgroundWork<T>(run: () => T): T {
  return inEmptyContext(() => asOwnWork(run))
}

/** Runs an application callback in an empty async context, and turns tracing back on for the callback. */
export function asApplicationWork<T>(run: () => T, headers?: ContextChange['headers']): T {
  const code = new WorkerCode()
  return code.track(() =>
    inEmptyContext(() => workerCode().run(code, changeContext, { owner: 'application', headers }, run)),
  ) as T
}

function changeContext<T>(change: ContextChange, run: () => T): T {
  return contextChannel.hasSubscribers ? contextChannel.runStores(change, () => surround(change, run)) : run()
}

function surround<T>(event: object, run: () => T): T {
  const around = (event as Surrounded)[AROUND]
  return around === undefined ? run() : around(run)
}
