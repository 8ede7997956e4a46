import type { Store } from '../store/index.ts'
import type { Life } from '../worker/background.ts'
import { every } from '../worker/every.ts'
import type { ResolvedConsumer } from './consumer-options.ts'
import {
  findRequested,
  homeOf,
  keepLetter,
  moveLetter,
  type RequestedLetter,
  removeLetter,
  restoreRequest,
  takeRequest,
} from './dead-letter-statements.ts'
import type { MessageScheduler } from './scheduler.ts'
import type { MessageSource } from './work.ts'

/**
 * Passes dead letters that an operator wants to retry to the handler, until the part stops. Each request leads to one
 * attempt, in the lane of the message's key, by the process that holds the key's partition.
 */
export async function retryDeadLetters(
  life: Life,
  store: Store,
  options: ResolvedConsumer,
  scheduler: MessageScheduler,
  feeds: () => readonly MessageSource[],
): Promise<void> {
  const { group, broker, deadLetterPollMs: everyMs } = options
  if (everyMs === 0) return
  /** By feed, because the end of a feed drops its letters. */
  const inFlight = new WeakMap<MessageSource, Set<string>>()

  /** Returns a promise for the end of the attempt, or undefined if the letter is in flight already. */
  function accept(letter: RequestedLetter, feed: MessageSource): Promise<void> | undefined {
    const { id, message, attempts } = letter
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
    const { partitions } = broker
    const { letters, isAll } = await store.transaction(
      (tx) => findRequested(tx, { group, partitions, held: open }),
      {
        readOnly: true,
        signal,
      },
    )
    const accepted: Promise<void>[] = []
    let hasMoved = false
    for (const letter of letters) {
      const home = homeOf(letter.message, partitions)
      const feed = open.find(({ topic, partition }) => topic === letter.message.topic && partition === home)
      if (feed === undefined) await moveLetter(store, letter.id, home)
      hasMoved ||= feed === undefined
      const attempt = feed && accept(letter, feed)
      if (attempt !== undefined) accepted.push(attempt)
    }
    if (isAll || (accepted.length === 0 && !hasMoved)) return
    // There may be more. A letter that is blocked by others of its key delays them by one interval at most.
    const ended = new AbortController()
    void Promise.all(accepted).then(() => ended.abort())
    await life.clock.sleep(everyMs, AbortSignal.any([signal, ended.signal])).catch(() => {})
    return 'more'
  })
}
