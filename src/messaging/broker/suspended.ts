/**
 * A circuit breaker for destinations that fail slowly, such as a queue or a partition without a leader.
 *
 * Publishing a batch takes as long as its slowest destination. A destination that has kept a batch waiting is
 * therefore suspended: its messages get the result `unavailable` immediately. One of them is sent in the
 * background as a probe, and the suspension ends when the broker answers it.
 *
 * The relay later sends the probe's message again, which consumers treat as an ordinary duplicate. A probe
 * cannot break the order, because only the first message of a key is used as one.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import type { Clock } from '../../core/time/clock.ts'
import type { Message, PublishResult } from './broker.ts'

/** A failure suspends its destination only if the batch has taken this long. */
export const SLOW_MS = 2_000

type Publish = (batch: readonly Message[]) => Promise<readonly PublishResult[]>

interface Suspension {
  error: unknown
  isProbing: boolean
}

export class SuspendedDestinations {
  readonly #clock: Clock
  readonly #destinationOf: (message: Message) => string
  readonly #probe: Publish
  readonly #suspended = new Map<string, Suspension>()
  #storedAtMs = Number.NEGATIVE_INFINITY

  constructor(clock: Clock, destinationOf: (message: Message) => string, probe: Publish) {
    this.#clock = clock
    this.#destinationOf = destinationOf
    this.#probe = probe
  }

  async publish(batch: readonly Message[], publish: Publish): Promise<readonly PublishResult[]> {
    if (this.#suspended.size === 0) return this.#observe(batch, publish)
    const held = this.#holdBack(batch)
    const rest = batch.filter((_, i) => held[i] === undefined)
    const results = rest.length === 0 ? [] : await this.#observe(rest, publish)
    let next = 0
    return held.map((result) => result ?? (results[next++] as PublishResult))
  }

  /** Returns a result for each message that must not be sent now. */
  #holdBack(batch: readonly Message[]): (PublishResult | undefined)[] {
    const isHeldByKey = new Map<string | null, boolean>()
    return batch.map((message) => {
      const isHeld = message.key === null ? undefined : isHeldByKey.get(message.key)
      if (isHeld) return { kind: 'unknown', error: new HoldfastError('MESSAGE_NOT_SENT', undefined) }
      const destination = this.#destinationOf(message)
      const suspension = this.#suspended.get(destination)
      isHeldByKey.set(message.key, suspension !== undefined)
      if (suspension === undefined) return undefined
      if (isHeld === undefined && !suspension.isProbing)
        void this.#sendProbe(message, destination, suspension)
      return { kind: 'unavailable', error: suspension.error }
    })
  }

  async #sendProbe(message: Message, destination: string, suspension: Suspension): Promise<void> {
    suspension.isProbing = true
    // If the probe throws, the whole broker is down. End the suspension in that case, so that the relay sees
    // the error itself and pauses instead of parking messages.
    const [result] = await this.#probe([message]).catch(() => [])
    suspension.isProbing = false
    if (result?.kind === 'unknown' || result?.kind === 'unavailable') suspension.error = result.error
    else this.#suspended.delete(destination)
  }

  async #observe(batch: readonly Message[], publish: Publish): Promise<readonly PublishResult[]> {
    const startMs = this.#clock.monotonic()
    const results = await publish(batch)
    const endMs = this.#clock.monotonic()
    if (results.some(({ kind }) => kind === 'stored')) this.#storedAtMs = endMs
    if (endMs - startMs < SLOW_MS) return results
    const failedKeys = new Set<string | null>()
    for (const [i, result] of results.entries()) {
      const message = batch[i] as Message
      if (result.kind === 'stored' || (message.key !== null && failedKeys.has(message.key))) continue
      failedKeys.add(message.key)
      // A missing reply is the destination's fault only if the broker has stored other messages meanwhile.
      const isAtFault = result.kind === 'unknown' ? this.#storedAtMs > startMs : result.kind === 'unavailable'
      const destination = this.#destinationOf(message)
      if (isAtFault && !this.#suspended.has(destination))
        this.#suspended.set(destination, { error: result.error, isProbing: false })
    }
    return results
  }
}
