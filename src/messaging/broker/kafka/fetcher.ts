/**
 * Fetches for all subscriptions of one node over one connection, with one request at a time.
 *
 * A request can name each partition only once. Groups at the same offset share the reply, and groups at
 * different offsets take turns. The server holds a request until there are records, and a subscription that
 * asks in the meantime must wait. The server's maximum wait is therefore short while records are arriving,
 * and grows while the node is idle.
 */
import type { Clock } from '../../../core/time/clock.ts'
import { errorWithCode, isUnreadable, replyIn } from './errors.ts'
import type { Fetched, PartitionLeader, Replies } from './kafka-client.ts'
import type { NodeConnection } from './node-connection.ts'

export const PARTITION_BYTES_MAX = 1024 * 1024
const REPLY_BYTES_MAX = 8 * 1024 * 1024
const HOLD_MS = { min: 10, max: 500 }
const READ_COMMITTED = 1

interface Position {
  readonly leader: PartitionLeader
  readonly offset: bigint
}

interface Wish extends Position {
  resolve(fetched: Fetched): void
  reject(error: unknown): void
}

export class Fetcher {
  readonly connection: NodeConnection
  readonly #clock: Clock
  /**
   * The pending fetches, in the order in which they are served. The order matters, because the server exceeds
   * the size limit only for the first partition that has records.
   */
  readonly #wishes = new Set<Wish>()
  #isRunning = false
  #activeAtMs = 0

  constructor(connection: NodeConnection, clock: Clock) {
    this.connection = connection
    this.#clock = clock
  }

  /** Resolves when the partition has records from `offset` onward. */
  fetch(leader: PartitionLeader, offset: bigint, signal: AbortSignal): Promise<Fetched> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted()
      const end =
        <T>(settle: (value: T) => void) =>
        (value: T): void => {
          this.#wishes.delete(wish)
          signal.removeEventListener('abort', onAbort)
          settle(value)
        }
      const wish: Wish = { leader, offset, resolve: end(resolve), reject: end(reject) }
      const onAbort = () => wish.reject(signal.reason)
      signal.addEventListener('abort', onAbort)
      this.#wishes.add(wish)
      this.#activeAtMs = this.#clock.monotonic()
      if (!this.#isRunning) void this.#run()
    })
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    for (;;) {
      await new Promise(setImmediate) // lets the subscriptions that have just received records ask again
      if (this.#wishes.size === 0) break
      const turns = this.#nextTurns()
      const idleMs = turns.flat().length < this.#wishes.size ? 0 : this.#clock.monotonic() - this.#activeAtMs
      await this.#serve(turns, Math.round(Math.min(HOLD_MS.max, Math.max(HOLD_MS.min, idleMs / 4))))
      for (const wish of turns.flat()) if (this.#wishes.delete(wish)) this.#wishes.add(wish)
    }
    this.#isRunning = false
  }

  /** Chooses the fetches for the next request: one list per partition, of fetches that can share a reply. */
  #nextTurns(): [Wish, ...Wish[]][] {
    const turns = new Map<string, [Wish, ...Wish[]]>()
    for (const wish of this.#wishes) {
      const slot = `${wish.leader.topicId}:${wish.leader.partition}`
      const turn = turns.get(slot)
      if (turn === undefined) turns.set(slot, [wish])
      else if (turn[0].offset === wish.offset && turn[0].leader.epoch === wish.leader.epoch) turn.push(wish)
    }
    return [...turns.values()]
  }

  async #serve(turns: readonly [Wish, ...Wish[]][], holdMs: number): Promise<void> {
    let error: unknown
    const positions = turns.map(([first]) => first)
    const reply = await request(this.connection, positions, holdMs, PARTITION_BYTES_MAX).catch((thrown) => {
      error = thrown
      return replyIn<Replies['fetchV13']>(thrown)
    })
    if (isUnreadable(error) && turns.length > 1) {
      // One unreadable batch fails the whole reply. Ask again one by one, so that only its partition fails.
      for (const turn of turns) await this.#serve([turn], 0)
      return
    }
    for (const turn of turns) {
      const { topicId, partition } = turn[0].leader
      const found = reply?.responses
        .flatMap((topic) => (topic.topicId === topicId ? topic.partitions : []))
        .find(({ partitionIndex }) => partitionIndex === partition)
      for (const wish of turn) {
        if (found?.errorCode) wish.reject(errorWithCode(error, found.errorCode))
        else if (found?.records?.length) wish.resolve(found)
        else if (found === undefined && error !== undefined) wish.reject(error)
      }
    }
  }
}

/** Fetches from one partition, without waiting for records. */
export async function fetchAlone(
  connection: NodeConnection,
  leader: PartitionLeader,
  offset: bigint,
  maxBytes: number,
): Promise<Fetched> {
  for (;;) {
    const { responses, throttleTimeMs } = await request(connection, [{ leader, offset }], 0, maxBytes)
    const fetched: Fetched = responses[0]?.partitions[0] ?? {}
    // A node that enforces a quota withholds the records, and reads the next request when the client may have them.
    if (!throttleTimeMs || fetched.records?.length) return fetched
  }
}

function request(
  connection: NodeConnection,
  positions: readonly Position[],
  holdMs: number,
  partitionMaxBytes: number,
): Promise<Replies['fetchV13']> {
  const topics = positions.map(({ leader: { topicId, partition, epoch }, offset }) => ({
    topicId,
    partitions: [
      { partition, currentLeaderEpoch: epoch, fetchOffset: offset, lastFetchedEpoch: -1, partitionMaxBytes },
    ],
  }))
  const limits = [holdMs, 1, REPLY_BYTES_MAX]
  const withoutSession = [0, -1]
  return connection.request('fetchV13', ...limits, READ_COMMITTED, ...withoutSession, topics, [], '')
}
