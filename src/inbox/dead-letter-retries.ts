import type { Store } from '../store/index.ts'
import type { Life } from '../worker/background.ts'
import { every } from '../worker/every.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import {
  findRequested,
  homeOf,
  keepLetter,
  type RequestedLetter,
  removeLetter,
  restoreRequest,
  takeRequest,
} from './dead-letter.ts'
import type { Scheduler } from './scheduler.ts'
import type { Feed } from './work.ts'

/** Letters in one read, which limits the number in flight. */
const READ_MAX = 100

/**
 * Passes dead letters that an operator wants to retry to the handler, until the part stops. Each request leads to one
 * attempt, in the lane of the message's key, by the process that holds the key's partition.
 */
export async function retryDeadLetters(
  life: Life,
  store: Store,
  options: ResolvedConsumer,
  scheduler: Scheduler,
  feeds: () => readonly Feed[],
): Promise<void> {
  const { group, broker, topics, deadLetterPollMs: everyMs } = options
  if (everyMs === 0) return
  /** By feed, because the end of a feed drops its letters. */
  const inFlight = new WeakMap<Feed, Set<string>>()

  /** Returns a promise for the end of the attempt, or undefined if this process is not to retry the letter now. */
  function accept(letter: RequestedLetter, open: readonly Feed[]): Promise<void> | undefined {
    const { id, message, attempts } = letter
    const home = homeOf(message, broker.partitions)
    const feed = open.find(({ topic, partition }) => topic === message.topic && partition === home)
    if (feed === undefined) return undefined
    const ids = inFlight.get(feed) ?? new Set()
    inFlight.set(feed, ids)
    if (ids.has(id)) return undefined
    ids.add(id)
    return new Promise((resolve) => {
      scheduler.acceptRetried(feed, message, {
        attempts,
        begin: () => takeRequest(store, id, feed.signal),
        claim: (tx) => removeLetter(tx, id),
        failed: (error) => store.transaction((tx) => keepLetter(tx, id, error)),
        interrupted: () => store.transaction((tx) => restoreRequest(tx, id)),
        ended() {
          ids.delete(id)
          resolve()
        },
      })
    })
  }

  await every(life, { name: 'read retry requests', everyMs, isDelayed: true }, async (signal) => {
    const open = feeds()
    if (open.length === 0) return
    const letters = await store.transaction((tx) => findRequested(tx, { group, topics, limit: READ_MAX }), {
      readOnly: true,
      signal,
    })
    const accepted = letters.flatMap((letter) => accept(letter, open) ?? [])
    if (letters.length < READ_MAX || accepted.length === 0) return
    // There may be more. A letter that is blocked by others of its key delays them by one interval at most.
    const ended = new AbortController()
    void Promise.all(accepted).then(() => ended.abort())
    await life.clock.sleep(everyMs, AbortSignal.any([signal, ended.signal])).catch(() => {})
    return 'more'
  })
}
