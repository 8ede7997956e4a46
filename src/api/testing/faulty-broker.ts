import { setMaxListeners } from 'node:events'
import * as v from 'valibot'
import { type Clock, systemClock } from '../../core/time/clock.ts'
import { checkArguments, hasMethods, isObject } from '../../core/validation/arguments.ts'
import {
  clock,
  durationMs,
  type EntriesOf,
  functionOf,
  oneOf,
  resolveOptions,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import type {
  Broker,
  Delivery,
  Message,
  Publisher,
  PublishResult,
  SubscribeOptions,
  Subscription,
} from '../../messaging/broker/broker.ts'
import { seededRandom, seedOption } from './seeded-random.ts'

export interface FaultyBrokerOptions {
  /**
   * The probability that a message is delivered again after a delay, even if it was acknowledged. Default 0.
   */
  readonly duplicate?: number
  /** The probability that a delivery is delayed. Later messages with the same key wait for it. Default 0. */
  readonly delay?: number
  /** The upper limit of each random delay. Default 50. */
  readonly maxDelayMs?: number
  /** The probability that a delivery is delayed so that other messages overtake it. Default 0. */
  readonly reorder?: number
  /**
   * Limits the effect of `reorder`. The default, `keys`, keeps messages with the same key in order. `all`
   * reorders them too, which violates the Broker contract.
   */
  readonly reorderWithin?: 'keys' | 'all'
  /**
   * The probability that a stored message is reported as `unknown`. The relay then sends it again. Default 0.
   */
  readonly loseResponse?: number
  /**
   * The probability that a message is dropped but reported as stored. This violates the Broker contract. Use
   * it to verify that an audit detects lost messages. Default 0.
   */
  readonly lose?: number
  /** The seed for the random faults. Default 1. */
  readonly seed?: number
  /**
   * A source of random numbers. If it is set, `seed` is ignored. Default: a generator that starts from
   * `seed`.
   */
  readonly random?: () => number
  /** The source of time, for tests. Default: the system's clock. */
  readonly clock?: Clock
  /** Called for each injected fault. Default: none. */
  readonly onFault?: (fault: Fault) => void
}

export interface Fault {
  readonly kind: 'duplicate' | 'delay' | 'reorder' | 'lose-response' | 'lose'
  readonly message: Message
  /** The delay of the delivery or of its duplicate. 0 for `lose` and `lose-response`. */
  readonly byMs: number
}

const probability = v.optional(
  valueThat<number>(
    'a probability from 0 to 1',
    (value) => typeof value === 'number' && value >= 0 && value <= 1,
  ),
)

const Options = v.object({
  duplicate: probability,
  delay: probability,
  reorder: probability,
  loseResponse: probability,
  lose: probability,
  maxDelayMs: v.optional(durationMs({ min: 0 }), 50),
  reorderWithin: v.optional(oneOf('keys', 'all'), 'keys'),
  seed: seedOption,
  random: v.optional(functionOf<() => number>()),
  clock: v.optional(clock, systemClock),
  onFault: v.optional(functionOf<(fault: Fault) => void>()),
} satisfies EntriesOf<FaultyBrokerOptions>)

/**
 * Wraps a broker to duplicate, delay and reorder deliveries, and to lose publish confirmations.
 *
 * With the defaults for `lose` and `reorderWithin`, the wrapper follows the Broker contract, with two
 * exceptions. Duplicates do not count towards `prefetch`, and a duplicate can arrive after later messages.
 * Only the acknowledgement of the original delivery reaches the wrapped broker.
 * @throws CONFIG_INVALID if an argument or option is invalid
 * @example
 * ```ts
 * const hf = holdfast('sqlite:test.db', { broker: () => faultyBroker(memoryBroker(), { duplicate: 0.2, seed: 42 }) })
 * ```
 */
export function faultyBroker(broker: Broker, options: FaultyBrokerOptions): Broker {
  checkArguments(
    'faultyBroker',
    hasMethods('broker', broker, 'a broker', 'publish', 'subscribe', 'close'),
    isObject('options', options),
  )
  const { maxDelayMs, reorderWithin, seed, clock, onFault } = resolveOptions('faultyBroker', Options, options)
  const random = options.random ?? seededRandom(seed)

  /** Decides whether to inject a fault. Returns the fault's delay, or undefined for no fault. */
  const drawFault = (
    kind: Fault['kind'],
    chance: number | undefined,
    message: Message,
  ): number | undefined => {
    if (chance === undefined || chance === 0 || random() >= chance) return undefined
    const byMs = kind === 'lose' || kind === 'lose-response' ? 0 : random() * maxDelayMs
    onFault?.({ kind, message, byMs })
    return byMs
  }

  return {
    name: broker.name,
    msSinceThrottled: broker.msSinceThrottled,
    ...(broker.identify && { identify: broker.identify.bind(broker) }),
    partitionsOf: (group) => broker.partitionsOf(group),
    ...(broker.partitionOfKey && { partitionOfKey: broker.partitionOfKey.bind(broker) }),
    prepareGroup: async (group) => broker.prepareGroup?.(group),

    async publish(batch, given: { readonly signal: AbortSignal; readonly publisher?: Publisher }) {
      const lost = new Set(batch.filter((m) => drawFault('lose', options.lose, m) !== undefined))
      const results = await broker.publish(
        batch.filter((m) => !lost.has(m)),
        given,
      )
      let next = 0
      const reported = batch.map(
        (m): PublishResult => (lost.has(m) ? { kind: 'stored' } : (results[next++] as PublishResult)),
      )
      return loseResponses(batch, reported)
    },

    async subscribe(subscription, deliver) {
      return subscribeWithFaults(subscription, deliver)
    },

    close: () => broker.close(),
    [Symbol.asyncDispose]: () => broker.close(),
  }

  /**
   * Simulates lost confirmations by changing random results to `unknown`. A loss also affects the batch's
   * later messages with the same key.
   */
  function loseResponses(batch: readonly Message[], results: readonly PublishResult[]): PublishResult[] {
    const unknownKeys = new Set<string>()
    return results.map((result, i) => {
      const message = batch[i] as Message
      const follows = message.key !== null && unknownKeys.has(message.key)
      if (result.kind !== 'stored') return result
      if (!follows && drawFault('lose-response', options.loseResponse, message) === undefined) return result
      if (message.key !== null) unknownKeys.add(message.key)
      return { kind: 'unknown', error: new Error('faultyBroker dropped the publish confirmation') }
    })
  }

  async function subscribeWithFaults(
    subscription: SubscribeOptions,
    deliver: (delivery: Delivery) => void,
  ): Promise<Subscription> {
    const ended = new AbortController()
    setMaxListeners(0, ended.signal) // each delayed delivery adds a listener
    /** The last delayed delivery of each key. Later deliveries with that key wait for it. */
    const held = new Map<string, Promise<void>>()

    const inner = await broker.subscribe(subscription, (delivery) => {
      const { message } = delivery
      const copyMs = drawFault('duplicate', options.duplicate, message)
      const overtakenMs = drawFault('reorder', options.reorder, message)
      const delayMs = overtakenMs === undefined ? drawFault('delay', options.delay, message) : undefined
      if (copyMs !== undefined) later(copyMs, () => deliver(copyOf(delivery)))
      if (overtakenMs !== undefined && reorderWithin === 'all') later(overtakenMs, () => deliver(delivery))
      else inKeyOrder(message.key, overtakenMs ?? delayMs ?? 0, () => deliver(delivery))
    })
    return {
      done: inner.done,
      ...(inner.groupPosition && { groupPosition: inner.groupPosition.bind(inner) }),
      close() {
        ended.abort()
        return inner.close()
      },
    }

    function inKeyOrder(key: string | null, waitMs: number, act: () => void): void {
      const ahead = key === null ? undefined : held.get(key)
      if (ahead === undefined && waitMs === 0) {
        act()
        return
      }
      const delivered = Promise.all([ahead, clock.sleep(waitMs, ended.signal)]).then(
        () => void (ended.signal.aborted || act()),
        () => {},
      )
      if (key === null) return
      held.set(key, delivered)
      delivered.then(() => void (held.get(key) === delivered && held.delete(key)))
    }

    function later(waitMs: number, act: () => void): void {
      clock.sleep(waitMs, ended.signal).then(
        () => void (ended.signal.aborted || act()),
        () => {},
      )
    }
  }
}

/** Creates a duplicate. The wrapped broker does not know about it, so `ack` and `release` do nothing. */
function copyOf({ message }: Delivery): Delivery {
  return { message, redelivered: true, ack: () => {}, release: () => {} }
}
