import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isFunction, isName } from '../../core/validation/arguments.ts'
import { malformedState, readExactFields, readPairs } from './decode.ts'
import { decodeDots, encodeDots, type LiveDots, mergeDots, withLiveDot } from './live-dots.ts'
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

/**
 * The current writes of each key, and one version vector for the whole map. Every key has at least one write.
 */
export interface ObservedRemoveMap<S> {
  readonly context: VersionVector
  readonly entries: ReadonlyMap<string, LiveDots<S>>
}

export interface ObservedRemoveMapKind<S> extends Mergeable<ObservedRemoveMap<S>> {
  /**
   * Applies `change` to the value of `key`, or to the empty state if the key does not exist. The result is
   * merged with the other replicas' values. To reset a value, remove its key first.
   * @throws CONFIG_INVALID if the replica name is invalid
   * @throws PAYLOAD_INVALID unless the key is a string of 1 to 1,000 characters
   */
  update(
    state: ObservedRemoveMap<S>,
    replica: ReplicaId,
    key: string,
    change: (value: S) => S,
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
 * Size: one value per key and replica that has updated it, and one count per replica. Removed keys use
 * no space. Each change copies the map.
 *
 * Be careful with counters as values. Suppose that one replica removes and recreates a counter while another
 * replica updates the old counter. For each replica, the merge then keeps the larger of the old and the new
 * count. It does not add them.
 * @see Almeida, Shoker, Baquero 2018, Delta State Replicated Data Types, section 7.4; Riak's maps
 * @example
 * ```ts
 * const likes = observedRemoveMap(gCounter)
 * const state = likes.update(likes.empty, 'berlin', 'soup', (count) => gCounter.increment(count, 'berlin'))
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
    empty: { context: emptyVector, entries: new Map() },
    merge: mergeMaps,
    compare: (a, b) => compareVectors(a.context, b.context),
    update(state, replica, key, change) {
      checkArguments('observed-remove-map.update', isFunction('change', change))
      checkKey(key)
      const alive = state.entries.get(key)
      const value = change(alive === undefined ? values.empty : mergedValue(alive))
      const dot = nextDot(state.context, replica)
      // The other replicas keep their dots. If this replica is restored from a backup and reuses `dot`, a merge
      // drops this value, which must not be the only copy of their updates.
      const others = alive?.filter((one) => one.replica !== replica) ?? []
      const entries = new Map(state.entries).set(key, withLiveDot(others, { ...dot, value }))
      return { context: withDot(state.context, dot), entries }
    },
    remove(state, replica, key) {
      checkReplica(replica)
      checkKey(key)
      if (!state.entries.has(key)) return state
      const entries = new Map(state.entries)
      entries.delete(key)
      return { context: incrementVector(state.context, replica), entries }
    },
    get(state, key) {
      checkKey(key)
      const alive = state.entries.get(key)
      return alive && mergedValue(alive)
    },
    keys: (state) => [...state.entries.keys()],
    encode: (state) => ({
      context: encodeVector(state.context),
      entries: [...state.entries]
        .sort(([a], [b]) => (a < b ? -1 : 1))
        .map(([key, alive]) => [key, encodeDots(alive, values.encode)]),
    }),
    decode(json) {
      const members = readExactFields(kind, json, ['context', 'entries'])
      const context = decodeVector(members.context)
      const entries = new Map<string, LiveDots<S>>()
      for (const [i, [key, dots]] of readPairs(kind, members.entries, '$.entries').entries()) {
        const path = `$.entries[${i}]`
        const nameCheck = isName('key', key, KEY_LENGTH_MAX)
        if (nameCheck !== true) throw malformedState(kind, path, nameCheck)
        if (entries.has(key as string)) throw malformedState(kind, path, 'duplicate key')
        const alive = decodeDots(kind, dots, context, values.decode, path)
        if (alive.length === 0) throw malformedState(kind, path, 'the key must have at least one dot')
        entries.set(key as string, alive)
      }
      return { context, entries }
    },
  }
  return withStateChecks(
    methods,
    (state: ObservedRemoveMap<S>) => isVector(state?.context) && state.entries instanceof Map,
  )
}

const KEY_LENGTH_MAX = 1000

function checkKey(key: string): void {
  const nameCheck = isName('key', key, KEY_LENGTH_MAX)
  if (nameCheck !== true)
    throw new HoldfastError('PAYLOAD_INVALID', {
      subject: 'observed-remove-map',
      issues: [{ path: '$', message: nameCheck }],
    })
}

function mergeMaps<S>(a: ObservedRemoveMap<S>, b: ObservedRemoveMap<S>): ObservedRemoveMap<S> {
  switch (compareVectors(a.context, b.context)) {
    case 'before':
      return b
    case 'after':
    case 'equal':
      return a
  }
  const entries = new Map<string, LiveDots<S>>()
  const keep = (key: string, aDots: LiveDots<S>, bDots: LiveDots<S>): void => {
    const alive = mergeDots(aDots, a.context, bDots, b.context)
    if (alive.length > 0) entries.set(key, alive)
  }
  for (const [key, dots] of a.entries) keep(key, dots, b.entries.get(key) ?? [])
  for (const [key, dots] of b.entries) if (!a.entries.has(key)) keep(key, [], dots)
  return { context: mergeVectors(a.context, b.context), entries }
}
