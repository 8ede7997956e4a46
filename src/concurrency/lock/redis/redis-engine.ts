import { randomBytes } from 'node:crypto'
import * as v from 'valibot'
import type { Log } from '../../../core/diagnostics/log.ts'
import { type Clock, systemClock } from '../../../core/time/clock.ts'
import { checkArguments, hasMethods } from '../../../core/validation/arguments.ts'
import {
  clock,
  type EntriesOf,
  resolveOptions,
  storedName,
  TIMER_MAX_MS,
} from '../../../core/validation/option-schemas.ts'
import { ROUNDING_MS, TTL_MIN_MS } from '../../../primitives/lease/lease-deadline.ts'
import {
  DEFAULT_TTL_MS,
  type LockEngine,
  type LockEntryInfo,
  type LockGrant,
  type LockInfo,
  type LockMode,
  type LockReply,
  type LockRequest,
} from '../engine.ts'
import { clientClosed, diagnoseEngineError } from '../errors.ts'
import { describeQueue, ENTRIES_MAX, heldBy, LOCK_LIMIT_MAX, type QueueEntry } from '../queue.ts'
import { warnIfEvicting } from './eviction.ts'
import type { RedisDuplicateLike, RedisLike } from './redis-client.ts'
import { RedisConnection } from './redis-connection.ts'
import { REDIS_DIAGNOSES } from './redis-errors.ts'
import { ENQUEUE, READ_QUEUE, REMOVE, RENEW, SCAN } from './scripts.ts'

export interface RedisLocksOptions {
  /** The prefix of keys and channels. On a cluster it must contain a hash tag. Default `{holdfast}:`. */
  readonly prefix?: string
  /** The source of time, for tests. Default: the system's clock. */
  readonly clock?: Clock
}

const Options = v.object({
  prefix: v.optional(storedName(), '{holdfast}:'),
  clock: v.optional(clock, systemClock),
} satisfies EntriesOf<RedisLocksOptions>)

/** The interval at which a waiter polls if the engine could not subscribe to its pub/sub channel. */
const POLL_MS = 200
/** The number of queues that `list` reads concurrently. */
const LIST_CONCURRENCY = 100

/**
 * Stores locks in a Redis instance or in one slot of a cluster. `acquire` and `release` each run one script.
 *
 * Locks survive a restart if Redis runs with `appendfsync always`. After a failover, the latest grants may be
 * missing, so a lock can have two holders. If the servers' clocks agree, the second holder has the higher
 * token, and `fence` then rejects the first holder. If Redis's wall clock is set forward, locks expire early.
 * A server that evicts keys can drop a held lock, so the first `acquire` warns of such a server.
 *
 * For Redis Cluster, pass a `Cluster`, and point `holdfast locks` at the node of the prefix. With an ACL, the
 * user needs scripts, and the keys and channels of the prefix: `~{holdfast}:* &{holdfast}:*`.
 *
 * @throws CONFIG_INVALID if an argument or option is invalid
 * @example
 * ```ts
 * import { Redis } from 'ioredis'
 *
 * const locks = createLocks(hf, { engine: redisLocks(new Redis(url)) })
 * ```
 */
export function redisLocks(client: RedisLike, options: RedisLocksOptions = {}): LockEngine {
  checkArguments(
    'redisLocks',
    hasMethods('client', client, 'an ioredis client', 'eval', 'evalsha', 'duplicate'),
  )
  const { prefix, clock } = resolveOptions('redisLocks', Options, options)
  return new RedisEngine(client, prefix, clock)
}

interface Waiter {
  readonly ttlMs: number
  readonly wake: (grant?: LockGrant) => void
  /** The time of the last request on both clocks. Used to convert Redis times to local times. */
  seen: { readonly localMs: number; readonly redisMs: number } | undefined
}

/** A whole number. It is a string with ioredis's option `stringNumbers`. */
type RedisInteger = number | string
/** The reply of REMOVE: the number of removed entries, followed by any grants for this engine's waiters. */
type Removed = RedisInteger | [RedisInteger, ...string[]]

class RedisEngine implements LockEngine {
  readonly name = 'Redis locks'
  readonly isPipelined = true
  readonly clock: Clock
  readonly #client: RedisLike
  readonly #connection: RedisConnection
  readonly #prefix: string
  readonly #tokenKey: string
  /** The first argument of REMOVE: this engine's channel and the prefix of all channels. */
  readonly #channelArgument: string
  readonly #channels: string
  /** Each engine has its own channel, so that a grant reaches only the process that waits for it. */
  readonly #channel = randomBytes(9).toString('base64url')
  readonly #waiters = new Map<string, Waiter>()
  #subscriber: RedisDuplicateLike | undefined
  #subscribing: Promise<void> | undefined

  constructor(client: RedisLike, prefix: string, clock: Clock) {
    this.#client = client
    this.#connection = new RedisConnection(client, clock, () => this.#subscribeAgain())
    this.#prefix = `${prefix}lock:`
    this.#tokenKey = `${prefix}token`
    this.#channels = `${prefix}wake:`
    this.#channelArgument = `${this.#channel} ${this.#channels}`
    this.clock = clock
  }

  get namespace(): string {
    const { options, condition } = this.#client
    return `${condition?.select ?? options?.db ?? 0}/${options?.keyPrefix ?? ''}${this.#prefix}`
  }

  ttlBounds() {
    return { minMs: TTL_MIN_MS, defaultMs: DEFAULT_TTL_MS, maxMs: TIMER_MAX_MS }
  }

  warnOfRisks(log: Log): Promise<void> {
    return warnIfEvicting(this.#client, this.#tokenKey, log)
  }

  async enqueue(request: LockRequest, { wait }: { readonly wait: boolean }): Promise<LockReply> {
    const { name, holder, mode, ttlMs } = request
    const sentAtMs = this.clock.monotonic()
    const permits = Math.min(request.limit, LOCK_LIMIT_MAX)
    const entry = ` ${mode} ${permits} ${ttlMs} - ${this.#channel} ${escapeHolder(holder)}`
    const args = [this.#prefix + name, this.#tokenKey, entry, ttlMs]
    if (!wait) args.push('try')
    const reply = (await this.#connection.run(ENQUEUE, args)) as
      | RedisInteger
      | [LockReply['kind'], RedisInteger, string, RedisInteger, RedisInteger]
    if (!Array.isArray(reply)) {
      return { kind: 'held', token: BigInt(reply), ttlMs, validUntilMs: sentAtMs + ttlMs - ROUNDING_MS }
    }
    const [kind, ahead, token, nowMs, firstEndsMs] = reply
    switch (kind) {
      case 'held':
        return { kind, token: BigInt(token), ttlMs, validUntilMs: sentAtMs + ttlMs - ROUNDING_MS }
      case 'waiting': {
        const waiter = this.#waiters.get(holder)
        if (waiter !== undefined) waiter.seen = { localMs: sentAtMs, redisMs: Number(nowMs) }
        const pollInMs = Math.min(await this.#subscribe(), Number(firstEndsMs) - Number(nowMs) + 1)
        return { kind, ahead: Number(ahead), pollInMs }
      }
      case 'full':
        return { kind, maxEntries: ENTRIES_MAX }
      default:
        return { kind: 'refused' }
    }
  }

  async renew({ name, holder, ttlMs }: LockRequest): Promise<{ validUntilMs: number } | undefined> {
    const sentAtMs = this.clock.monotonic()
    const renewed = await this.#connection.run(RENEW, [this.#prefix + name, escapeHolder(holder), ttlMs])
    return Number(renewed) === 1 ? { validUntilMs: sentAtMs + ttlMs - ROUNDING_MS } : undefined
  }

  async release({ name, holder }: Pick<LockRequest, 'name' | 'holder'>): Promise<boolean> {
    this.#connection.gatherWrites()
    return (await this.#remove(name, [holder])) === 1
  }

  watch({ holder, ttlMs }: LockRequest, wake: (grant?: LockGrant) => void): () => void {
    this.#waiters.set(holder, { ttlMs, wake, seen: undefined })
    return () => this.#waiters.delete(holder)
  }

  async list({ limit }: { readonly limit: number }): Promise<LockInfo[]> {
    const keys = new Set<string>()
    // The client adds `keyPrefix` to keys, but does not add it to a pattern or remove it from results.
    const begin = (this.#client.options?.keyPrefix ?? '') + this.#prefix
    const pattern = `${begin.replaceAll(/[*?[\]\\]/g, '\\$&')}*`
    for (let cursor = ''; cursor !== '0';) {
      const [next, found] = (await this.#connection.run(SCAN, [this.#tokenKey, cursor || '0', pattern])) as [
        string,
        string[],
      ]
      for (const key of found) keys.add(key)
      cursor = next
    }
    const names = [...keys].map((key) => key.slice(begin.length)).sort()
    const infos: LockInfo[] = []
    for (let from = 0; from < names.length && infos.length < limit; from += LIST_CONCURRENCY) {
      infos.push(...(await this.#read(names.slice(from, from + LIST_CONCURRENCY))))
    }
    return infos.slice(0, limit)
  }

  async show(name: string): Promise<LockInfo | undefined> {
    const [info] = await this.#read([name])
    return info
  }

  async forceRelease(name: string, only?: string): Promise<LockInfo | undefined> {
    const info = heldBy(await this.show(name), only)
    if (info === undefined) return undefined
    await this.#remove(
      name,
      info.holders.map((entry) => entry.holder),
    )
    return info
  }

  diagnose(error: unknown): Error | undefined {
    const found = diagnoseEngineError('Redis', REDIS_DIAGNOSES, error)
    return found ?? (this.#client.status === 'end' ? clientClosed('Redis', error) : undefined)
  }

  async close(): Promise<void> {
    this.#subscriber?.disconnect()
    this.#subscriber = undefined
    this.#connection.close()
  }

  reopen(): void {
    this.#subscribeAgain()
  }

  /**
   * Drops the pub/sub connection, which may still point to the former primary, and wakes the waiters, so that
   * their next request subscribes again.
   */
  #subscribeAgain(): void {
    this.#subscriber?.disconnect()
    this.#subscriber = this.#subscribing = undefined
    this.#wakeAll()
  }

  #remove(name: string, holders: readonly string[]): Promise<number> {
    const args = [this.#prefix + name, this.#channelArgument, ...holders.map(escapeHolder)]
    return this.#connection.run(REMOVE, args).then(
      (reply) => this.#removed(reply as Removed),
      (error) => {
        this.#wakeAll() // The lost reply may have contained a grant.
        throw error
      },
    )
  }

  #removed(reply: Removed): number {
    const [count, ...grants] = Array.isArray(reply) ? reply : [reply]
    const removed = Number(count)
    for (const grant of grants) this.#receiveGrant(grant)
    if (removed === 0) this.#wakeAll() // The driver may have repeated a call whose reply was lost.
    return removed
  }

  async #read(names: readonly string[]): Promise<LockInfo[]> {
    const read = await Promise.all(
      names.map((name) => this.#connection.run(READ_QUEUE, [this.#prefix + name])),
    )
    return names.flatMap((name, i) => {
      const [nowMs, ...texts] = read[i] as [RedisInteger, ...string[]]
      const info = describeQueue(
        name,
        texts.flatMap((text) => parseEntry(text, Number(nowMs)) ?? []),
      )
      return info.holders.length > 0 ? [info] : []
    })
  }

  #wakeAll(): void {
    for (const waiter of this.#waiters.values()) waiter.wake()
  }

  /** Subscribes to this engine's channel if needed. Returns the longest delay until the next poll. */
  async #subscribe(): Promise<number> {
    const isNew = this.#subscribing === undefined
    try {
      this.#subscribing ??= this.#openSubscriber()
      await this.#subscribing
      // Poll immediately after subscribing, because a grant may have been published just before.
      return isNew ? 0 : Number.POSITIVE_INFINITY
    } catch (error) {
      this.#subscribing = undefined
      if (this.diagnose(error) !== undefined) throw error
      return POLL_MS
    }
  }

  async #openSubscriber(): Promise<void> {
    const subscriber = this.#client.duplicate()
    this.#subscriber = subscriber
    subscriber.on('error', () => {})
    subscriber.on('message', (_channel: string, text: string) => this.#receiveGrant(text))
    // Wake all waiters after a reconnect, because messages that Redis published in the meantime are lost.
    subscriber.on('ready', () => this.#wakeAll())
    await subscriber.subscribe(this.#channels + this.#channel).catch((error: unknown) => {
      subscriber.disconnect()
      throw error
    })
  }

  /**
   * Tells a waiter that it got the lock. The lease counts from the time of the grant in Redis, so that a
   * delayed message cannot extend the deadline.
   */
  #receiveGrant(text: string): void {
    const receivedAtMs = this.clock.monotonic()
    const [, redisMs, token, holder] = /^(\d+) (\d+) (.*)$/s.exec(text) as string[]
    const waiter = this.#waiters.get(unescapeHolder(holder as string))
    if (waiter === undefined) return
    const { seen, ttlMs, wake } = waiter
    if (seen === undefined) {
      wake()
      return
    }
    const grantedAtMs = Math.min(receivedAtMs, seen.localMs + (Number(redisMs) - seen.redisMs))
    wake({ token: BigInt(token as string), ttlMs, validUntilMs: grantedAtMs + ttlMs - ROUNDING_MS })
  }
}

/** Escapes the spaces in a holder's name, because spaces separate the fields of an entry. */
function escapeHolder(holder: string): string {
  return holder.includes(' ') || holder.includes('%')
    ? holder.replaceAll('%', '%25').replaceAll(' ', '%20')
    : holder
}

function unescapeHolder(text: string): string {
  return text.replaceAll('%20', ' ').replaceAll('%25', '%')
}

/** Parses an entry (see scripts.ts). Returns undefined if it has expired. */
function parseEntry(text: string, nowMs: number): (QueueEntry & LockEntryInfo) | undefined {
  const [, until, token, mode, limit, ttl, arrived, , holder] =
    /^(\d+) (\d+) ([a-z]+) (\d+) (\d+) (\d+) (\S+) (.*)$/s.exec(text) as string[]
  const leftMs = Math.min(Number(until) - nowMs, Number(ttl))
  if (leftMs <= 0) return undefined
  return {
    holder: unescapeHolder(holder as string),
    mode: mode as LockMode,
    limit: Number(limit),
    token: BigInt(token as string),
    ageMs: Math.max(0, nowMs - Number(arrived)),
    leftMs,
  }
}
