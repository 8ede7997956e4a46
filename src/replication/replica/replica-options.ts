import * as v from 'valibot'
import type { Log, Logger } from '../../core/diagnostics/log.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { isObject, show } from '../../core/validation/arguments.ts'
import {
  count,
  durationMs,
  type EntriesOf,
  ownLog,
  resolveOptions,
  storedName,
} from '../../core/validation/option-schemas.ts'
import type { ReplicaId } from '../crdt/index.ts'
import { type Collection, CollectionOptions, type Collections, resolveCollection } from './collection.ts'
import { memberOf } from './writer-name.ts'

export interface ReplicaOptions<C extends Collections> {
  /** The permanent, unique name of this store among the members. At most 60 characters. */
  readonly id: ReplicaId
  /**
   * All replicas, including this one. Deleted records are kept until every member has seen the deletion, so
   * remove a retired member from this list at all replicas.
   */
  readonly members: readonly ReplicaId[]
  /** The collections of records by name, each with its merge policy. */
  readonly collections: C
  /**
   * The name of this set of replicas. Sets that share a broker need different names. A store can belong to
   * only one set, whose name cannot change later. At most 40 characters. Default `default`.
   */
  readonly set?: string
  /** The maximum size of a value in bytes, encoded as JSON. Default 64 KiB; at most 1 MiB. */
  readonly maxPayloadBytes?: number
  /**
   * How far a received `last-writer-wins` write may be ahead of this machine's clock. Default 60,000.
   *
   * A write that is further ahead is rejected with CLOCK_DRIFT, and fetched once this clock has caught up.
   * The other policies accept any timestamp.
   */
  readonly maxDriftMs?: number
  /** Receives warnings and errors. Default: the logger of `hf`. */
  readonly log?: Logger
}

export interface ResolvedReplica {
  readonly id: ReplicaId
  readonly members: readonly ReplicaId[]
  readonly collections: ReadonlyMap<string, Collection>
  readonly set: string
  readonly maxPayloadBytes: number
  readonly maxDriftMs: number
  readonly log: Log
}

/** @throws CONFIG_INVALID with a list of all invalid options */
export function resolveReplicaOptions(given: ReplicaOptions<Collections>, defaultLog: Log): ResolvedReplica {
  const names = isObject('collections', given?.collections) === true ? Object.keys(given.collections) : []
  const options = resolveOptions('createReplica', schemaOf(given?.id, names), given)
  const collections = Object.entries(options.collections).map(
    ([name, one]) => [name, resolveCollection(name, one)] as const,
  )
  return Object.freeze({
    ...options,
    log: options.log ?? defaultLog,
    members: Object.freeze(options.members),
    collections: new Map(collections),
  })
}

/** Builds a schema with one entry per collection, so that unknown collection options are reported too. */
function schemaOf(id: ReplicaId, names: readonly string[]) {
  return v.object({
    id: storedName(60),
    members: v.pipe(
      v.array(storedName(60), 'must be an array'),
      v.check((members) => new Set(members).size === members.length, 'must not name a replica twice'),
      v.check(
        (members) => members.every((member) => typeof member !== 'string' || memberOf(member) === member),
        'must not have a name that ends with "~" and eight characters, like the name of a writer',
      ),
      v.check((members) => members.includes(id), `must name all replicas, including ${show(id)}`),
    ),
    collections: v.pipe(
      v.object(Object.fromEntries(names.map((name) => [name, CollectionOptions])), 'must be an object'),
      v.check(() => names.length > 0, 'must not be empty'),
      v.check(
        () => names.every((name) => name !== '__proto__' && v.is(storedName(100), name)),
        'must have names of 1 to 100 characters; a name cannot be __proto__ or contain NUL or unpaired surrogates',
      ),
    ),
    set: v.optional(storedName(40), 'default'),
    maxPayloadBytes: v.optional(count(1, 1_048_576), 65_536),
    maxDriftMs: v.optional(durationMs({ min: 0 }), 60_000),
    log: ownLog,
  } satisfies EntriesOf<ReplicaOptions<Collections>>)
}

/** @throws CONFIG_INVALID for a collection that is not declared */
export function collectionOf(subject: string, { collections }: ResolvedReplica, name: string): Collection {
  const found = collections.get(name)
  if (found !== undefined) return found
  throw new HoldfastError('CONFIG_INVALID', {
    subject,
    problems: [
      `collection ${JSON.stringify(name)} is not declared (known: ${[...collections.keys()].join(', ')})`,
    ],
  })
}
