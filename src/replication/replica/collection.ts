import * as v from 'valibot'
import { isSchema } from '../../core/validation/arguments.ts'
import {
  count,
  type EntriesOf,
  flag,
  lifetimeMs,
  oneOf,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import type { StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import type { Mergeable } from '../crdt/index.ts'
import { CONFLICT_RETENTION_MS } from './expiry.ts'
import { isMergeable, type MergePolicy } from './policy.ts'

/** The options of one collection. Use the same `merge` at every member, or their reads can differ. */
// biome-ignore lint/suspicious/noExplicitAny: the default must accept collections of every value type
export interface CollectionOptions<T = any> {
  /** How concurrent versions of a record are read. */
  readonly merge: MergePolicy<T>
  /**
   * Works like the schema of an event: a write checks the value's JSON, and a read returns the schema's output.
   * A `Date` becomes a string, so its schema must accept a string, as `z.coerce.date()` does. Do not set this for
   * a `Mergeable`, which checks its own states. Default: no validation.
   */
  readonly schema?: StandardSchemaV1<unknown, T>
  /**
   * Decides what happens if the record has changed since the writer read it. `refuse` rejects the write, and
   * `sibling` stores it as a concurrent version. The default is `sibling` for `multi-value`,
   * and otherwise `refuse`. If the record was deleted, such a write is always rejected.
   */
  readonly onStale?: 'refuse' | 'sibling'
  /** Publishes an event for each local or merged change. `replica.changes` returns the topic. Default false. */
  readonly changes?: boolean
  /** Whether conflicts are logged. Default: false for a `Mergeable`, true for all other policies. */
  readonly logConflicts?: boolean
  /** How long a logged conflict is kept. Default: 30 days. */
  readonly conflictRetentionMs?: number
  /**
   * Limits the concurrent versions of a record. At the limit, writes with an outdated `context` fail with
   * REPLICA_SIBLINGS. Default 16.
   */
  readonly maxSiblings?: number
}

export type Collections = Readonly<Record<string, CollectionOptions>>

/** The type of the values in the collection `Name`. */
export type ValueOf<C extends Collections, Name extends string> = Name extends keyof C
  ? C[Name] extends CollectionOptions<infer T>
    ? T
    : unknown
  : unknown

/** The type of the values that a write to the collection `Name` accepts: the input of its schema, if it has one. */
export type WrittenValueOf<C extends Collections, Name extends keyof C & string> = C[Name] extends {
  readonly schema: StandardSchemaV1<infer Input, unknown>
}
  ? Input
  : ValueOf<C, Name>

/** The names of the collections that hold mergeable values. Only `update` can change them. */
export type MergeableName<C extends Collections> = {
  [Name in keyof C & string]: C[Name]['merge'] extends { readonly empty: unknown } ? Name : never
}[keyof C & string]

export interface Collection extends Required<Omit<CollectionOptions, 'schema'>> {
  readonly name: string
  readonly schema: StandardSchemaV1 | undefined
}

/**
 * Declares the type of the values if it cannot be inferred: `defineCollection<Cart>({ merge: … })`.
 * @example
 * ```ts
 * const cart = defineCollection<string[]>({ merge: 'multi-value' })
 * ```
 */
export function defineCollection<T>(
  options: CollectionOptions<T> & { readonly merge: Mergeable<T> },
): CollectionOptions<T> & { readonly merge: Mergeable<T> }
export function defineCollection<T, Input = T>(
  options: CollectionOptions<T> & { readonly schema: StandardSchemaV1<Input, T> },
): CollectionOptions<T> & { readonly schema: StandardSchemaV1<Input, T> }
export function defineCollection<T>(
  options: CollectionOptions<T> & { readonly schema?: undefined },
): CollectionOptions<T>
export function defineCollection<T>(options: CollectionOptions<T>): CollectionOptions<T> {
  return options
}

export function resolveCollection(name: string, given: v.InferOutput<typeof CollectionOptions>): Collection {
  return Object.freeze({
    name,
    merge: given.merge,
    schema: given.schema,
    changes: given.changes,
    onStale: given.onStale ?? (given.merge === 'multi-value' ? 'sibling' : 'refuse'),
    logConflicts: given.logConflicts ?? !isMergeable(given.merge),
    conflictRetentionMs: given.conflictRetentionMs,
    maxSiblings: given.maxSiblings,
  })
}

export const CollectionOptions = v.pipe(
  v.object(
    {
      merge: valueThat<MergePolicy>('last-writer-wins, multi-value, a Mergeable or a function', isPolicy),
      schema: v.optional(
        valueThat<StandardSchemaV1>('a Standard Schema', (value) => isSchema('schema', value) === true),
      ),
      onStale: v.optional(oneOf('refuse', 'sibling')),
      changes: v.optional(flag, false),
      logConflicts: v.optional(flag),
      conflictRetentionMs: v.optional(lifetimeMs, CONFLICT_RETENTION_MS),
      maxSiblings: v.optional(count(1, 1_000), 16),
    } satisfies EntriesOf<CollectionOptions>,
    'must be an object with a merge option',
  ),
  v.check(
    ({ merge, schema }) => schema === undefined || !isMergeable(merge),
    'cannot have a schema, because a Mergeable checks its own states',
  ),
)

function isPolicy(merge: unknown): merge is MergePolicy {
  if (merge === 'last-writer-wins' || merge === 'multi-value' || typeof merge === 'function') return true
  return typeof (merge as { merge?: unknown } | null)?.merge === 'function'
}
