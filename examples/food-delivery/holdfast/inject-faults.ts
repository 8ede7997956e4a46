/** Injects faults into the transactions of a service, which does not know about them. */
import type { OwnTransaction } from 'holdfast'
import { failpoints, privateSideOf } from '../fault-hooks.ts'
import type { Hf } from '../shared/open-holdfast.ts'

/** Runs the work of a business transaction, possibly with another `tx`. */
export type Around = <T>(
  tx: OwnTransaction,
  work: (tx: OwnTransaction) => T | PromiseLike<T>,
) => T | PromiseLike<T>

/** Returns a copy of `hf` whose writing transactions and event handlers run through `around`. */
export function intercept(hf: Hf, around: Around): Hf {
  return {
    ...hf,
    transaction: (work, options) =>
      hf.transaction((tx) => (options?.readOnly ? work(tx) : around(tx, work)), options),
    topic(name, definition) {
      const topic = hf.topic(name, definition)
      return {
        ...topic,
        consumer(group, handlers, options) {
          const wrapped = Object.entries(handlers).map(([type, handler]) => [
            type,
            (tx: OwnTransaction, ...rest: unknown[]) => around(tx, (given) => handler(given, ...rest)),
          ])
          return topic.consumer(group, Object.fromEntries(wrapped) as typeof handlers, options)
        },
      }
    },
  }
}

/** Returns a copy of `hf` that calls `mark` after the last write of each business transaction. */
export function markCommits(hf: Hf, mark: (tx: OwnTransaction) => void): Hf {
  const around: Around = async (tx, work) => {
    const result = await work(tx)
    mark(tx)
    return result
  }
  return {
    ...intercept(hf, around),
    once: (request, work, options) => hf.once(request, (tx) => around(tx, work), options),
  }
}

/**
 * Simulates lost connections with the failpoints around COMMIT. Business transactions fail at the full rate.
 * The many small transactions of the relay, the consumers and the queue fail at a fraction of that rate.
 *
 * Returns a function that marks a transaction as a business transaction. Call it after the last write.
 */
export function injectLostCommits(losesCommit: (rateFactor: number) => 'before' | 'after' | undefined) {
  let marked: 'before' | 'after' | undefined
  let lostAfter = 0
  failpoints.arm('store.commit.before', () => {
    const lost = marked ?? losesCommit(BACKGROUND_RATE_FACTOR)
    marked = undefined
    if (lost === 'before') throw new Error('connection lost')
    if (lost === 'after') lostAfter += 1
  })
  failpoints.arm('store.commit.after', () => {
    if (lostAfter === 0) return
    lostAfter -= 1
    throw new Error('connection lost')
  })
  const mark = async (_: unknown, drawn: readonly ('before' | 'after')[]): Promise<void> => {
    marked = drawn[0]
  }
  return (tx: OwnTransaction): void => {
    const lost = losesCommit(1)
    if (lost !== undefined) privateSideOf(tx).beforeCommit(mark, lost)
  }
}

const BACKGROUND_RATE_FACTOR = 0.02
