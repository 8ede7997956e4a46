/**
 * Runs scripts on the Redis primary, even after a failover that has left the connection open.
 *
 * The former primary may now be a replica, or be frozen or cut off. A new connection resolves the address
 * again, or asks Sentinel. The application's client is left alone, because ioredis would repeat the
 * application's own open commands after a reconnect. The engine continues on a duplicate instead.
 */
import type { Writable } from 'node:stream'
import type { Clock } from '../../../core/time/clock.ts'
import { SilenceWatch } from '../silence.ts'
import type { RedisDuplicateLike, RedisLike } from './redis-client.ts'
import type { Script } from './script.ts'

const SILENCE_MS = 2_000
/** Limits how often the engine reconnects if the address keeps pointing to a replica. */
const MIN_CONNECTION_AGE_MS = 500
/** A call fails after this many new connections. Its caller has given up by then. */
const MAX_REPEATS = 3

interface Call {
  readonly script: Script
  readonly args: readonly (string | number)[]
  readonly resolve: (reply: unknown) => void
  readonly reject: (error: unknown) => void
  repeats: number
}

export class RedisConnection {
  readonly #given: RedisLike
  readonly #clock: Clock
  readonly #onMoved: () => void
  readonly #silence: SilenceWatch
  /** The calls that are waiting for a reply, in the order in which they were sent. */
  readonly #calls = new Set<Call>()
  #own: RedisDuplicateLike | undefined
  #movedAtMs = Number.NEGATIVE_INFINITY

  constructor(client: RedisLike, clock: Clock, onMoved: () => void) {
    this.#given = client
    this.#clock = clock
    this.#onMoved = onMoved
    this.#silence = new SilenceWatch(
      clock,
      () => SILENCE_MS,
      () => this.#move(),
    )
  }

  get client(): RedisLike {
    return this.#own ?? this.#given
  }

  /** The script must be safe to repeat. */
  run(script: Script, args: Call['args']): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const call = { script, args, resolve, reject, repeats: 0 }
      this.#calls.add(call)
      this.#silence.sent()
      this.#send(call)
    })
  }

  /** Holds writes back for two microtasks, so that a release and the next caller's request share one packet. */
  gatherWrites(): void {
    const { stream } = this.client as { stream?: Partial<Writable> }
    stream?.cork?.()
    void Promise.resolve()
      .then()
      .then(() => stream?.uncork?.())
  }

  close(): void {
    for (const call of this.#calls) if (this.#end(call)) call.reject(new Error('the Redis locks were closed'))
    this.#own?.disconnect()
    this.#own = undefined
  }

  #send(call: Call): void {
    const { client } = this
    call.script.run(client, call.args).then(
      (reply) => {
        if (client !== this.client) return
        this.#silence.heard()
        if (this.#end(call)) call.resolve(reply)
      },
      (error: unknown) => {
        if (client !== this.client) return
        const mayMove =
          call.repeats === 0 && this.#clock.monotonic() - this.#movedAtMs >= MIN_CONNECTION_AGE_MS
        if (mayMove && /\bREADONLY\b/.test(String(error)) && this.#move()) return
        if (this.#end(call)) call.reject(error)
      },
    )
  }

  #end(call: Call): boolean {
    const wasOpen = this.#calls.delete(call)
    if (wasOpen) this.#silence.ended()
    return wasOpen
  }

  /** Opens a new connection and repeats the open calls on it, unless the application has closed its client. */
  #move(): boolean {
    if (this.#given.status === 'end') return false
    const former = this.#own
    const own = this.#given.duplicate()
    this.#own = own
    this.#movedAtMs = this.#clock.monotonic()
    own.on('error', () => {}) // the failing calls report the error
    own.on('connect', () => own.stream?.unref())
    former?.disconnect()
    for (const call of this.#calls) {
      if (call.repeats++ < MAX_REPEATS) this.#send(call)
      else if (this.#end(call)) call.reject(new Error('Redis did not reply, even on a new connection'))
    }
    this.#onMoved()
    return true
  }
}
