import * as v from 'valibot'
import { asApplicationWork } from '../../../core/diagnostics/channels.ts'
import { HoldfastError, isHoldfastError } from '../../../core/errors/errors.ts'
import { type LinkedSignal, linkSignals, orAbort } from '../../../core/time/abort.ts'
import { type Clock, systemClock } from '../../../core/time/clock.ts'
import { within } from '../../../core/time/timer.ts'
import {
  clock as clockOption,
  count,
  durationMs,
  type EntriesOf,
  functionOf,
  resolveOptions,
} from '../../../core/validation/option-schemas.ts'
import type { Broker, Message, PublishResult } from '../broker.ts'
import { toWire } from '../envelope.ts'
import { publishInKeyOrder } from '../in-key-order.ts'
import { type BrokerRecord, brokerRecordOf, contentOf } from '../record.ts'

export interface DirectBrokerOptions {
  /**
   * Handles one message. The message counts as stored when the function returns or its promise resolves. If
   * the function throws, the relay retries, so a message can arrive more than once. If it throws
   * MESSAGE_INVALID, the message becomes a dead letter without a retry. If it throws DESTINATION_UNAVAILABLE,
   * the attempt does not count.
   *
   * To keep your own producer, send `context.record`. It has the bytes of the topic's `encode`, and the header
   * `holdfast-id`.
   */
  readonly handle: (
    message: Message,
    context: { readonly signal: AbortSignal; readonly record: BrokerRecord },
  ) => unknown
  /** The maximum number of concurrent calls of `handle` per batch. Default 64. */
  readonly concurrencyPerBatch?: number | undefined
  /**
   * The timeout for one asynchronous call of `handle`. When it expires, `signal` is aborted and the attempt
   * fails. Messages with the same key still wait for that call to end. Default 10,000.
   */
  readonly timeoutMs?: number | undefined
  /** The source of time, for tests. Default: the system's clock. */
  readonly clock?: Clock | undefined
}

const Options = v.object({
  handle: functionOf<DirectBrokerOptions['handle']>(),
  concurrencyPerBatch: v.optional(count(1, 10_000), 64),
  timeoutMs: v.optional(durationMs(), 10_000),
  clock: v.optional(clockOption, systemClock),
} satisfies EntriesOf<DirectBrokerOptions>)

const STORED: PublishResult = Object.freeze({ kind: 'stored' })

/**
 * Passes each message from the relay to a function of the same process, without a broker. Nothing is stored,
 * so there is nothing to subscribe to.
 *
 * Guarantee: order per key. A message is passed on only after the earlier messages of its key have succeeded.
 * @throws CONFIG_INVALID
 * @example
 * ```ts
 * const hf = holdfast(url, { broker: () => directBroker({ handle: ({ topic, payload }) => console.log(topic, payload) }) })
 * ```
 */
export function directBroker(options: DirectBrokerOptions): Broker {
  const { handle, concurrencyPerBatch, timeoutMs, clock } = resolveOptions('directBroker', Options, options)
  /** A key is blocked while its `handle` call is still running after a timeout. */
  const timedOut = new Set<string>()

  /** Calls `handle`. If `handle` is synchronous, returns the result directly instead of a promise. */
  function call(message: Message, publishing: AbortSignal): PublishResult | Promise<PublishResult> {
    if (timedOut.size > 0 && timedOut.has(orderingKeyOf(message)))
      return toRefusal(new HoldfastError('HANDLER_TIMEOUT', { timeoutMs }))
    const context = new CallContext(message, publishing)
    try {
      const returned = asApplicationWork(() => handle(message, context), message.headers)
      if (!isPromiseLike(returned)) return context.end(STORED)
      const ended = Promise.resolve(returned)
      return within(clock, timeoutMs, ended, () => {
        const error = new HoldfastError('HANDLER_TIMEOUT', { timeoutMs })
        timedOut.add(orderingKeyOf(message))
        const forget = (): boolean => timedOut.delete(orderingKeyOf(message))
        ended.then(forget, forget)
        context.abort(error)
        return error
      }).then(
        () => context.end(STORED),
        (error) => context.end(toRefusal(error)),
      )
    } catch (error) {
      return context.end(toRefusal(error))
    }
  }

  return {
    name: 'direct',
    partitionsOf: async () => 1,
    timeoutMs,
    publish: async (batch, { signal }) => {
      signal.throwIfAborted()
      const send = (message: Message) => call(message, signal)
      return orAbort(publishInKeyOrder(batch, send, { maxInFlight: concurrencyPerBatch, signal }), signal)
    },
    subscribe: () =>
      Promise.reject(
        new HoldfastError('UNSUPPORTED', {
          reason:
            'the direct broker has no subscribers, because it passes all messages to its handle function',
        }),
      ),
    close: async () => {},
    [Symbol.asyncDispose]: async () => {},
  }
}

function orderingKeyOf({ key, id }: Message): string {
  return key === null ? `id ${id}` : `key ${key}`
}

function toRefusal(error: unknown): PublishResult {
  if (isHoldfastError(error, 'DESTINATION_UNAVAILABLE')) return { kind: 'unavailable', error }
  return { kind: 'rejected', error, isFinal: isHoldfastError(error, 'MESSAGE_INVALID') }
}

/** The second argument of `handle`. Creates each member only if `handle` reads it. */
class CallContext {
  readonly #message: Message
  readonly #publishing: AbortSignal
  readonly #timedOut = new AbortController()
  #link: LinkedSignal | undefined
  #hasEnded = false

  constructor(message: Message, publishing: AbortSignal) {
    this.#message = message
    this.#publishing = publishing
  }

  get record(): BrokerRecord {
    return brokerRecordOf(contentOf(toWire(this.#message, { hasKeys: true })))
  }

  get signal(): AbortSignal {
    this.#link ??= linkSignals(this.#publishing, this.#timedOut.signal)
    if (this.#hasEnded) this.#link.unlink()
    return this.#link.signal
  }

  /** Detaches the call from the relay's signal, and returns `result`. */
  end(result: PublishResult): PublishResult {
    this.#hasEnded = true
    this.#link?.unlink()
    return result
  }

  abort(error: unknown): void {
    this.#timedOut.abort(error)
  }
}

function isPromiseLike(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function'
}
