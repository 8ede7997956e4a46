import { HoldfastError } from '../../core/errors/errors.ts'
import { readExactFields } from './decode.ts'
import { lendable } from './lent-state.ts'
import { checkSafeInteger, type Mergeable, withStateChecks } from './mergeable.ts'
import { combineOrders } from './order.ts'
import {
  checkReplica,
  compareVectors,
  decodeVector,
  emptyVector,
  encodeVector,
  isVector,
  mergeVectors,
  type ReplicaId,
  type VersionVector,
} from './version-vector.ts'

/** The count of each replica. It merges exactly like a version vector. */
export type GrowCounter = VersionVector

/**
 * A grow-only counter (G-Counter). It stores one count per replica, up to 2^53 - 1.
 * @see Shapiro et al. 2011, section 3.1.1
 */
export const gCounter = withStateChecks(
  lendable(
    {
      kind: 'grow-counter',
      empty: emptyVector,
      merge: mergeVectors,
      compare: compareVectors,
      encode: encodeVector,
      decode: decodeVector,
      /** @throws CONFIG_INVALID if `by` is not a positive integer, or the count would exceed 2^53 - 1 */
      increment(state: GrowCounter, replica: ReplicaId, by = 1): GrowCounter {
        checkReplica(replica)
        checkSafeInteger('counter', 'by', by, 1)
        const count = (state.get(replica) ?? 0) + by
        if (!Number.isSafeInteger(count))
          throw new HoldfastError('CONFIG_INVALID', {
            subject: 'counter',
            problems: [`the count of replica ${JSON.stringify(replica)} would exceed 2^53 - 1`],
          })
        return new Map(state).set(replica, count)
      },
      /** Returns the sum of the counts of all replicas. */
      total(state: GrowCounter): bigint {
        let sum = 0n
        for (const count of state.values()) sum += BigInt(count)
        return sum
      },
    },
    'increment',
  ),
  isVector,
) satisfies Mergeable<GrowCounter>

/** Two grow-only counters. The value is `ups` minus `downs`. */
export interface UpDownCounter {
  readonly ups: GrowCounter
  readonly downs: GrowCounter
}

/**
 * A counter that can be incremented and decremented. It cannot enforce a minimum, because two replicas can
 * both see the value 1 and decrement it concurrently. Keep stock and money in a single store instead.
 *
 * Size: two counts per replica that has changed the counter.
 * @see Shapiro et al. 2011, section 3.1.2 (PN-Counter)
 */
export const pnCounter = withStateChecks(
  lendable(
    {
      kind: 'up-down-counter',
      empty: { ups: emptyVector, downs: emptyVector },
      merge: (a: UpDownCounter, b: UpDownCounter): UpDownCounter => ({
        ups: mergeVectors(a.ups, b.ups),
        downs: mergeVectors(a.downs, b.downs),
      }),
      compare: (a: UpDownCounter, b: UpDownCounter) =>
        combineOrders(compareVectors(a.ups, b.ups), compareVectors(a.downs, b.downs)),
      encode: (state: UpDownCounter) => ({ ups: encodeVector(state.ups), downs: encodeVector(state.downs) }),
      decode(json: unknown): UpDownCounter {
        const { ups, downs } = readExactFields('up-down-counter', json, ['ups', 'downs'])
        return { ups: decodeVector(ups), downs: decodeVector(downs) }
      },
      /**
       * Adds `by`, which may be negative.
       * @throws CONFIG_INVALID if `by` is 0 or not an integer, or the count would exceed 2^53 - 1
       */
      add(state: UpDownCounter, replica: ReplicaId, by: number): UpDownCounter {
        checkSafeInteger('counter', 'by', by, -Number.MAX_SAFE_INTEGER)
        return by < 0
          ? { ups: state.ups, downs: gCounter.increment(state.downs, replica, -by) }
          : { ups: gCounter.increment(state.ups, replica, by), downs: state.downs }
      },
      total: (state: UpDownCounter): bigint => gCounter.total(state.ups) - gCounter.total(state.downs),
    },
    'add',
  ),
  (state: UpDownCounter) => isVector(state?.ups) && isVector(state?.downs),
) satisfies Mergeable<UpDownCounter>
