/**
 * Lets the `publish` calls of one tick share a request to each node. The relay makes one call for each partition
 * of the outbox, often with a single message, and a request costs much more than a message.
 *
 * The calls must not delay each other:
 * - Calls are combined separately for each node, so a slow node delays only the calls that have messages for
 *   it. Calls to the same node wait for each other's first reply in any case, because a node answers a
 *   connection in order.
 * - A call returns as soon as its own messages are stored or refused, even if other partitions are being retried.
 * - An aborted call returns immediately, and the combined request continues for the other calls. A batch that
 *   has already been sent is repeated unchanged, so that Kafka recognizes it. The aborted call's messages may
 *   therefore still be stored, which its result `unknown` allows.
 */
import { whenAborted } from '../../../core/time/abort.ts'
import type { PublishResult } from '../broker.ts'
import { recordBytes } from './envelope.ts'
import { type ProduceBatch, type RoundEntry, Rounds, resultsOf } from './rounds.ts'

/** Larger calls are sent alone, because they gain little from sharing a request, and could make it fail. */
const JOINABLE_BYTES_MAX = 64 * 1024

/** Called after each round of produce requests. If a batch must be sent again, `failure` is the reason. */
export type OnRound = (failure: unknown) => void

/** Sends the entries and sets their results. Resolves with the error that ended it early, if any. Never rejects. */
type Deliver = (entries: readonly RoundEntry[], signal: AbortSignal, onRound: OnRound) => Promise<unknown>

interface Call {
  readonly entries: readonly RoundEntry[]
  readonly signal: AbortSignal
  resolve(results: readonly PublishResult[]): void
}

export class JointSends {
  readonly #deliver: Deliver
  /** The calls of the current tick, by node. */
  readonly #collected = new Map<string, Call[]>()

  constructor(deliver: Deliver) {
    this.#deliver = deliver
  }

  /**
   * Sends entries to `node`, and sets their results. The entries must come from `joinableBatches`, and `node`
   * must be the leader of their partitions.
   */
  async send(node: string, given: readonly RoundEntry[], signal: AbortSignal): Promise<void> {
    const calls = this.#collected.get(node) ?? this.#collect(node)
    // The prefix keeps a failed message from holding back another call's messages with the same key.
    const entries = given.map(({ key, content }) => ({
      key: key === null ? null : `${calls.length}/${key}`,
      content,
    }))
    const results = await new Promise<readonly PublishResult[]>((resolve) =>
      calls.push({ entries, signal, resolve }),
    )
    for (const [i, entry] of given.entries()) entry.result = results[i] as PublishResult
  }

  #collect(node: string): Call[] {
    const calls: Call[] = []
    this.#collected.set(node, calls)
    process.nextTick(() => {
      this.#collected.delete(node)
      void this.#sendTogether(calls)
    })
    return calls
  }

  async #sendTogether(calls: readonly Call[]): Promise<void> {
    const unneeded = new AbortController()
    /** The calls that have not returned, each with the function that stops watching its signal. */
    const waiting = new Map<Call, () => void>()
    let lastFailure: unknown
    const finish = (call: Call, error?: unknown): void => {
      waiting.get(call)?.()
      waiting.delete(call)
      call.resolve(resultsOf(call.entries, error))
      if (waiting.size === 0) unneeded.abort('all calls have returned')
    }
    for (const call of calls) {
      const { entries, signal } = call
      if (signal.aborted) call.resolve(resultsOf(entries, signal.reason))
      else
        waiting.set(
          call,
          whenAborted(signal, () => finish(call, lastFailure ?? signal.reason)),
        )
    }
    const all = [...waiting.keys()].flatMap(({ entries }) => entries)
    const error = await this.#deliver(all, unneeded.signal, (failure) => {
      lastFailure = failure
      for (const call of waiting.keys()) if (isDecided(call.entries)) finish(call)
    })
    for (const call of waiting.keys()) finish(call, error)
  }
}

/**
 * Returns the batches of a `publish` call if the call is small, and all its batches can be sent at once. Each
 * key is then in only one batch, so the batches can be sent independently without changing its order.
 */
export function joinableBatches(entries: readonly RoundEntry[]): ProduceBatch[] | undefined {
  let bytes = 0
  for (const { content } of entries) {
    if ('kind' in content) return undefined
    bytes += recordBytes(content)
    if (bytes > JOINABLE_BYTES_MAX) return undefined
  }
  const batches = new Rounds(entries).next()
  const included = batches.reduce((sum, batch) => sum + batch.entries.length, 0)
  return included === entries.length ? batches : undefined
}

/** True if each entry has a result, or will not be sent because an earlier entry with its key has failed. */
function isDecided(entries: readonly RoundEntry[]): boolean {
  const failedKeys = new Set<string | null>()
  return entries.every(({ key, result }) => {
    if (result === undefined) return failedKeys.has(key)
    if (result.kind !== 'stored' && key !== null) failedKeys.add(key)
    return true
  })
}
