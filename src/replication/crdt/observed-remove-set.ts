import { canonicalJson } from '../../core/validation/json.ts'
import { malformedState, readExactFields } from './decode.ts'
import {
  checkKey,
  decodeKeyedDots,
  encodeKeyedDots,
  type KeyedDots,
  mergeKeyedDots,
  withoutKey,
} from './keyed-dots.ts'
import { lendable } from './lent-state.ts'
import { type Mergeable, withStateChecks } from './mergeable.ts'
import { copyAsJson } from './value.ts'
import {
  checkReplica,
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
 * The state of an observed-remove set. `entries` maps each element's canonical JSON to the additions of it
 * that have not been removed. `context` is one version vector for the whole set.
 */
export interface ObservedRemoveSet<T> {
  readonly context: VersionVector
  readonly entries: KeyedDots<T>
}

export interface ObservedRemoveSetKind<T> extends Mergeable<ObservedRemoveSet<T>> {
  /**
   * @throws CONFIG_INVALID if the replica name is invalid
   * @throws PAYLOAD_INVALID if the element is not JSON, or its JSON exceeds 1,000 characters
   */
  add(state: ObservedRemoveSet<T>, replica: ReplicaId, element: T): ObservedRemoveSet<T>
  /**
   * Removes the element. If another replica adds it concurrently, it stays in the set. Returns `state` if the
   * element is not in the set.
   */
  remove(state: ObservedRemoveSet<T>, replica: ReplicaId, element: T): ObservedRemoveSet<T>
  has(state: ObservedRemoveSet<T>, element: T): boolean
  /** Returns the elements in no particular order. */
  elements(state: ObservedRemoveSet<T>): readonly T[]
}

/**
 * Creates an observed-remove set. If an element is added and removed concurrently, it stays in the set.
 *
 * Elements are JSON values and are compared by their canonical JSON. Removed elements use no space.
 * @see Shapiro et al. 2011, section 4.2; Bieniusa et al. 2012, An Optimized Conflict-free Replicated Set
 * @example
 * ```ts
 * const cart = observedRemoveSet<string>()
 * cart.elements(cart.add(cart.empty, 'phone', 'milk')) // ['milk']
 * ```
 */
export function observedRemoveSet<T>(): ObservedRemoveSetKind<T> {
  const methods: ObservedRemoveSetKind<T> = {
    kind: KIND,
    empty: { context: emptyVector, entries: new Map() },
    merge: (a, b) => ({
      context: mergeVectors(a.context, b.context),
      entries: mergeKeyedDots(a.entries, a.context, b.entries, b.context),
    }),
    compare: (a, b) => compareVectors(a.context, b.context),
    encode: (state) => ({
      context: encodeVector(state.context),
      entries: encodeKeyedDots(state.entries),
    }),
    decode(json) {
      const fields = readExactFields(KIND, json, ['context', 'entries'])
      const context = decodeVector(fields.context)
      const entries = decodeKeyedDots<T>(KIND, fields.entries, context, '$.entries')
      for (const [key, alive] of entries)
        if (alive.some((dot) => canonicalJson(dot.value) !== key))
          throw malformedState(KIND, '$.entries', 'an element does not match its key')
      return { context, entries }
    },
    add(state, replica, element) {
      const dot = nextDot(state.context, replica)
      const entries = new Map(state.entries).set(keyOf(element), [{ ...dot, value: copyAsJson(element) }])
      return { context: withDot(state.context, dot), entries }
    },
    remove(state, replica, element) {
      checkReplica(replica)
      const key = keyOf(element)
      if (!state.entries.has(key)) return state
      return { context: incrementVector(state.context, replica), entries: withoutKey(state.entries, key) }
    },
    has: (state, element) => state.entries.has(keyOf(element)),
    elements: (state) => [...state.entries.values()].map(([first]) => first?.value as T),
  }
  const isState = (state: ObservedRemoveSet<T>) => isVector(state?.context) && state.entries instanceof Map
  return withStateChecks(lendable(methods, 'add', 'remove'), isState)
}

const KIND = 'observed-remove-set'

function keyOf(element: unknown): string {
  const key = canonicalJson(copyAsJson(element))
  checkKey(KIND, key)
  return key
}
