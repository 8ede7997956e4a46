import type { Clock } from '../core/time/clock.ts'
import { PrioritySemaphore } from '../store/priority-semaphore.ts'
import { hasCappedCount, LARGE_FRESH_MS } from './protocol.ts'
import { HttpRefusal, type StudioReply } from './reply.ts'

export const READ_LIMITS = {
  freshMs: 2_000,
  concurrency: 2,
  maxWaiting: 50,
  maxEntries: 200,
  maxSize: 8_000_000,
}

/** Reduces the load on a slow database: if a query takes 2 seconds, its result is cached for 20 seconds. */
const REST_FACTOR = 10
const FRESH_MAX_MS = 30_000

interface Entry {
  readonly reply: Promise<StudioReply>
  expiresAtMs: number
  size: number
}

/** Caches query results, so that all open browser tabs share them. Queries run only on request. */
export class SharedReads {
  readonly #clock: Clock
  readonly #entries = new Map<string, Entry>()
  readonly #turnstile = new PrioritySemaphore(READ_LIMITS.concurrency)

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Returns the cached reply for `key`, or calls `read`. Error replies are cached too. */
  async get(key: string, read: () => Promise<StudioReply>): Promise<StudioReply> {
    const known = this.#entries.get(key)
    if (known !== undefined && known.expiresAtMs > this.#clock.monotonic()) return known.reply
    const entry: Entry = {
      expiresAtMs: Number.POSITIVE_INFINITY,
      size: 0,
      reply: this.inTurn(async () => {
        const startMs = this.#clock.monotonic()
        const reply = await read()
        const endMs = this.#clock.monotonic()
        const freshMs = hasCappedCount(String(reply.body)) ? LARGE_FRESH_MS : READ_LIMITS.freshMs
        entry.expiresAtMs = endMs + Math.min(FRESH_MAX_MS, Math.max(freshMs, (endMs - startMs) * REST_FACTOR))
        entry.size = reply.body.length
        this.#evict()
        return reply
      }),
    }
    this.#entries.delete(key)
    this.#entries.set(key, entry)
    return entry.reply
  }

  /** Runs `read` when the concurrency limit allows it. Throws synchronously if too many reads are waiting. */
  inTurn<T>(read: () => Promise<T>): Promise<T> {
    if (this.#turnstile.waiting >= READ_LIMITS.maxWaiting)
      throw new HttpRefusal(503, 'too many reads are waiting for the database')
    return this.#turnstile.enter().then((leave) => read().finally(leave))
  }

  /** Empties the cache after an action. Reads in flight might be stale, so they are not reused either. */
  clear(): void {
    this.#entries.clear()
  }

  #evict(): void {
    const nowMs = this.#clock.monotonic()
    let size = [...this.#entries.values()].reduce((sum, entry) => sum + entry.size, 0)
    for (const [key, entry] of this.#entries) {
      const isFull = size > READ_LIMITS.maxSize || this.#entries.size > READ_LIMITS.maxEntries
      if (!isFull && entry.expiresAtMs > nowMs) continue
      this.#entries.delete(key)
      size -= entry.size
    }
  }
}
