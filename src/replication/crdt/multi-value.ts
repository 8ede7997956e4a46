import { readExactFields } from './decode.ts'
import { lendable } from './lent-state.ts'
import { decodeDots, encodeDots, type LiveDots, mergeDots, withLiveDot, withoutDots } from './live-dots.ts'
import { type Mergeable, withStateChecks } from './mergeable.ts'
import { copyAsJson } from './value.ts'
import {
  compareVectors,
  decodeVector,
  emptyVector,
  encodeVector,
  incrementVector,
  isVector,
  mergeVectors,
  nextDot,
  type ReplicaId,
  type VersionVector,
  withDot,
} from './version-vector.ts'

/**
 * The state of a multi-value register. `alive` holds the current values, and `context` tracks all known
 * writes. Concurrent writes leave several values, which are called siblings.
 */
export interface MultiValue<T> {
  readonly context: VersionVector
  readonly alive: LiveDots<T>
}

export interface MultiValueKind<T> extends Mergeable<MultiValue<T>> {
  /**
   * Replaces the values that the writer has seen with `value`. Pass the context of the writer's last read as
   * `past`. By default, all values are replaced.
   * @throws CONFIG_INVALID if the replica name is invalid
   * @throws PAYLOAD_INVALID if the value is not JSON or exceeds 1 MiB
   */
  write(state: MultiValue<T>, replica: ReplicaId, value: T, past?: VersionVector): MultiValue<T>
  /**
   * Removes the values that the caller has seen. Pass the context of the caller's last read as `past`. By
   * default, all values are removed. The removal counts as a write in the version vector.
   */
  clear(state: MultiValue<T>, replica: ReplicaId, past?: VersionVector): MultiValue<T>
  /** Returns the concurrent values, sorted by replica and count. A new or cleared register has no values. */
  values(state: MultiValue<T>): readonly T[]
}

/**
 * The multi-value register: keeps every concurrent write and lets the reader decide.
 *
 * Size: one entry per sibling and one count per replica that has written. Each write with an empty `past`
 * adds a sibling.
 * @see Almeida, Baquero, Gonçalves, Preguiça, Fonte 2014, Scalable and Accurate Causality Tracking for
 * Eventually Consistent Stores (dotted version vector sets)
 * @example
 * ```ts
 * const city = multiValue<string>()
 * const both = city.merge(city.write(city.empty, 'a', 'Oslo'), city.write(city.empty, 'b', 'Rome'))
 * city.values(both) // ['Oslo', 'Rome']
 * ```
 */
export function multiValue<T>(): MultiValueKind<T> {
  const methods: MultiValueKind<T> = {
    kind: 'multi-value',
    empty: { context: emptyVector, alive: [] },
    merge: mergeMultiValues,
    compare: (a, b) => compareVectors(a.context, b.context),
    write(state, replica, value, past = state.context) {
      // `past` may be newer than `state`, so choose a write id that is unused in both.
      const context = mergeVectors(state.context, past)
      const dot = nextDot(context, replica)
      return {
        context: withDot(context, dot),
        alive: withLiveDot(withoutDots(state.alive, past), { ...dot, value: copyAsJson(value) }),
      }
    },
    clear: (state, replica, past = state.context) => ({
      context: incrementVector(mergeVectors(state.context, past), replica),
      alive: withoutDots(state.alive, past),
    }),
    values: (state) => state.alive.map((dot) => dot.value),
    encode: (state) => ({
      context: encodeVector(state.context),
      alive: encodeDots(state.alive),
    }),
    decode(json) {
      const { context, alive } = readExactFields('multi-value', json, ['context', 'alive'])
      const seen = decodeVector(context)
      return {
        context: seen,
        alive: decodeDots<T>('multi-value', alive, seen, '$.alive'),
      }
    },
  }
  return withStateChecks(
    lendable(methods, 'write', 'clear'),
    (state: MultiValue<T>) => isVector(state?.context) && Array.isArray(state.alive),
  )
}

function mergeMultiValues<T>(a: MultiValue<T>, b: MultiValue<T>): MultiValue<T> {
  switch (compareVectors(a.context, b.context)) {
    case 'before':
      return b
    case 'after':
    case 'equal':
      return a
    default:
      return {
        context: mergeVectors(a.context, b.context),
        alive: mergeDots(a.alive, a.context, b.alive, b.context),
      }
  }
}
