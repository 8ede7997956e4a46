import { checkArguments, isFunction } from '../../core/validation/arguments.ts'
import { malformedState, readExactFields } from './decode.ts'
import {
  checkKey,
  decodeKeyedDots,
  encodeKeyedDots,
  type KeyedDots,
  mergeKeyedDots,
  withoutKey,
} from './keyed-dots.ts'
import { lend, lendable } from './lent-state.ts'
import { type LiveDots, withLiveDot } from './live-dots.ts'
import { isMergeableArgument, type Mergeable, withStateChecks } from './mergeable.ts'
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

/** The current writes of each key, and one version vector for the whole map. */
export interface ObservedRemoveMap<S> {
  readonly context: VersionVector
  readonly entries: KeyedDots<S>
  /**
   * Each writer's last update of each key, with the count of its first update since the key was removed. While
   * that dot is live, `entries` has all the changes that the writer has made since then.
   */
  readonly writers: KeyedDots<number>
}

export interface ObservedRemoveMapKind<S> extends Mergeable<ObservedRemoveMap<S>> {
  /**
   * Applies `change` to the value of `key`, or to the empty state if the key does not exist. The result is
   * merged with the other replicas' values. To reset a value, remove its key first.
   *
   * `change` also receives the name under which it changes the value. The name is new after each removal of the
   * key, so a merge cannot confuse the changes of a recreated value with those of the old value.
   * @throws CONFIG_INVALID if the replica name is invalid, or the result is not derived from the given value
   * @throws PAYLOAD_INVALID unless the key is a string of 1 to 1,000 characters
   */
  update(
    state: ObservedRemoveMap<S>,
    replica: ReplicaId,
    key: string,
    change: (value: S, writer: ReplicaId) => S,
  ): ObservedRemoveMap<S>
  /** Removes the key. A concurrent update survives the removal. Returns `state` if the key does not exist. */
  remove(state: ObservedRemoveMap<S>, replica: ReplicaId, key: string): ObservedRemoveMap<S>
  /** Returns the merge of the key's values, or undefined if the key does not exist. */
  get(state: ObservedRemoveMap<S>, key: string): S | undefined
  /** Returns the keys in no particular order. */
  keys(state: ObservedRemoveMap<S>): readonly string[]
}

/**
 * Creates an observed-remove map whose values are `Mergeable`. If an update and a removal of a key are
 * concurrent, the key keeps the complete updated value.
 *
 * Size: one value per key and concurrent update, and a few counts per key and replica that has updated it. Removed
 * keys use no space. Each change copies the map.
 * @see Almeida, Shoker, Baquero 2018, Delta State Replicated Data Types, section 7.4; Riak's maps
 * @example
 * ```ts
 * const likes = observedRemoveMap(gCounter)
 * const state = likes.update(likes.empty, 'berlin', 'soup', (count, writer) => gCounter.increment(count, writer))
 * ```
 */
export function observedRemoveMap<S>(values: Mergeable<S>): ObservedRemoveMapKind<S> {
  checkArguments('observedRemoveMap', isMergeableArgument('values', values))
  const kind = `observed-remove-map of ${values.kind}`
  const mergedValue = (alive: LiveDots<S>): S =>
    alive.length === 1
      ? (alive[0] as { value: S }).value
      : alive.map((dot) => dot.value).reduce((a, b) => values.merge(a, b))
  const methods: ObservedRemoveMapKind<S> = {
    kind,
    empty: { context: emptyVector, entries: new Map(), writers: new Map() },
    merge: mergeMaps,
    compare: (a, b) => compareVectors(a.context, b.context),
    update(state, replica, key, change) {
      checkArguments('observed-remove-map.update', isFunction('change', change))
      checkKey(SUBJECT, key)
      const dot = nextDot(state.context, replica)
      const [alive, writers = []] = [state.entries.get(key), state.writers.get(key)]
      const since = writers.find((one) => one.replica === replica)?.value ?? dot.count
      const writer = `${replica}/${since}`
      using loan = lend(
        `${SUBJECT}.update`,
        values,
        alive === undefined ? values.empty : mergedValue(alive),
        writer,
      )
      const value = loan.accept(change(loan.state, writer))
      const others = writers.filter((one) => one.replica !== replica)
      return {
        context: withDot(state.context, dot),
        entries: new Map(state.entries).set(key, [{ ...dot, value }]),
        writers: new Map(state.writers).set(key, withLiveDot(others, { ...dot, value: since })),
      }
    },
    remove(state, replica, key) {
      checkReplica(replica)
      checkKey(SUBJECT, key)
      if (!state.entries.has(key)) return state
      return {
        context: incrementVector(state.context, replica),
        entries: withoutKey(state.entries, key),
        writers: withoutKey(state.writers, key),
      }
    },
    get(state, key) {
      checkKey(SUBJECT, key)
      const alive = state.entries.get(key)
      return alive && mergedValue(alive)
    },
    keys: (state) => [...state.entries.keys()],
    encode: (state) => ({
      context: encodeVector(state.context),
      entries: encodeKeyedDots(state.entries, values.encode),
      writers: encodeKeyedDots(state.writers, (since) => since),
    }),
    decode(json) {
      const fields = readExactFields(kind, json, ['context', 'entries', 'writers'])
      const context = decodeVector(fields.context)
      return {
        context,
        entries: decodeKeyedDots(kind, fields.entries, context, values.decode, '$.entries'),
        writers: decodeKeyedDots(kind, fields.writers, context, decodeCount, '$.writers'),
      }
    },
  }
  const isState = (state: ObservedRemoveMap<S>) => isVector(state?.context) && state.writers instanceof Map
  return withStateChecks(lendable(methods, 'update', 'remove'), isState)
}

const SUBJECT = 'observed-remove-map'

function decodeCount(json: unknown): number {
  if (!Number.isSafeInteger(json))
    throw malformedState(SUBJECT, '$.writers', 'a count must be a whole number')
  return json as number
}

function mergeMaps<S>(a: ObservedRemoveMap<S>, b: ObservedRemoveMap<S>): ObservedRemoveMap<S> {
  switch (compareVectors(a.context, b.context)) {
    case 'before':
      return b
    case 'after':
    case 'equal':
      return a
  }
  return {
    context: mergeVectors(a.context, b.context),
    entries: mergeKeyedDots(a.entries, a.context, b.entries, b.context),
    writers: mergeKeyedDots(a.writers, a.context, b.writers, b.context),
  }
}
