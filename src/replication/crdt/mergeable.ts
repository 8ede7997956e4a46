import * as v from 'valibot'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, hasMethods, show } from '../../core/validation/arguments.ts'
import { canonicalJson } from '../../core/validation/json.ts'
import {
  type EntriesOf,
  functionOf,
  resolveOptions,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import type { CausalOrder } from './order.ts'

/**
 * A kind of value whose states can be merged in any order, any number of times, with the same result.
 *
 * States are immutable. `merge` must be commutative, associative and idempotent, and `empty` must be its
 * identity.
 * @see Shapiro, Preguiça, Baquero, Zawirski 2011, Conflict-free Replicated Data Types
 */
export interface Mergeable<S> {
  /** The name of this kind of value. It appears in error messages and in the conflict log. */
  readonly kind: string
  readonly empty: S
  /** Returns the smallest state that contains `a` and `b`. May return either, but must not modify them. */
  merge(a: S, b: S): S
  /** Returns the order of `a` relative to `b`. 'before' means that `b` contains all of `a` and more. */
  compare?(a: S, b: S): CausalOrder
  /** Returns the state as a JSON value. Equal states must have equal canonical JSON. */
  encode(state: S): unknown
  /** @throws PAYLOAD_INVALID if `json` is not a valid result of `encode` */
  decode(json: unknown): S
}

/**
 * Adds argument checks to the methods of `kind`, so that an invalid state causes CONFIG_INVALID. Checks both
 * arguments of `merge` and `compare`, and the first argument of the other methods. Skips `decode`.
 */
export function withStateChecks<S, Kind extends Mergeable<S>>(
  kind: Kind & Mergeable<S>,
  isState: (state: S) => boolean,
): Kind {
  const guard = (name: string, method: (...given: unknown[]) => unknown) => {
    const states = name === 'merge' || name === 'compare' ? 2 : 1
    return (...given: unknown[]) => {
      const wrong =
        given.length < states ? states - 1 : given.findIndex((s, i) => i < states && !isState(s as S))
      if (wrong < 0) return method(...given)
      throw new HoldfastError('CONFIG_INVALID', {
        subject: `${kind.kind}.${name}`,
        problems: [
          `the state must be this data type's "empty" value or a result of its methods, got ${show(given[wrong])}`,
        ],
      })
    }
  }
  const members = Object.entries(kind).map(([name, member]) =>
    typeof member === 'function' && name !== 'decode' ? [name, guard(name, member)] : [name, member],
  )
  return Object.freeze({ ...kind, ...Object.fromEntries(members) })
}

/**
 * Returns whether two states are equal, by comparing their canonical JSON.
 * @throws CONFIG_INVALID if an argument is invalid
 * @example
 * ```ts
 * sameState(gCounter, gCounter.empty, gCounter.increment(gCounter.empty, 'berlin')) // false
 * ```
 */
export function sameState<S>(kind: Mergeable<S>, a: S, b: S): boolean {
  checkArguments(
    'sameState',
    hasMethods('kind', kind, 'a Mergeable such as gCounter or mergeable(…)', 'merge', 'encode'),
  )
  return a === b || canonicalJson(kind.encode(a)) === canonicalJson(kind.encode(b))
}

/** The definition of a custom `Mergeable`. */
export interface MergeableOptions<S> {
  /** The name of the data type. */
  readonly kind: string
  /** The initial state. Merging it with another state must return that state. */
  readonly empty: S
  /** Combines two states. It must be idempotent, commutative and associative. */
  readonly merge: (a: S, b: S) => S
  /** Returns the order of `a` relative to `b`. Default: the type has no `compare`. */
  readonly compare?: (a: S, b: S) => CausalOrder
  /** Converts a state to JSON. Without this function, the state itself must be a JSON value. */
  readonly encode?: (state: S) => unknown
  /** Converts JSON back to a state. The default does not validate, so set this for untrusted input. */
  readonly decode?: (json: unknown) => S
}

const MergeableSchema = v.object(
  {
    kind: valueThat<string>(
      'at most 50 lower-case letters, digits and dashes, starting with a letter',
      (kind) => typeof kind === 'string' && /^[a-z][a-z0-9-]{0,49}$/.test(kind),
    ),
    empty: v.unknown(),
    merge: functionOf(),
    compare: v.optional(functionOf()),
    encode: v.optional(functionOf()),
    decode: v.optional(functionOf()),
  } satisfies EntriesOf<MergeableOptions<unknown>>,
  'is missing',
)

/**
 * Defines a custom `Mergeable`, such as the maximum of numbers or the union of lists. Test its merge laws
 * before you store its states.
 * @throws CONFIG_INVALID if an option is missing or invalid
 * @example
 * ```ts
 * const highestBid = mergeable<number>({ kind: 'highest-bid', empty: 0, merge: Math.max })
 * ```
 */
export function mergeable<S>(options: MergeableOptions<S>): Mergeable<S> {
  resolveOptions('mergeable', MergeableSchema, options)
  const { kind, merge, compare, encode, decode } = options
  return Object.freeze({
    kind,
    empty: options.empty,
    merge,
    ...(compare && { compare }),
    encode: encode ?? ((state: S): unknown => state),
    decode: decode ?? ((json: unknown): S => json as S),
  })
}

/** @throws CONFIG_INVALID unless `value` is a safe integer of at least `min` */
export function checkSafeInteger(subject: string, name: string, value: unknown, min: number): void {
  if (!Number.isSafeInteger(value) || (value as number) < min)
    throw new HoldfastError('CONFIG_INVALID', {
      subject,
      problems: [`${name} must be a whole number from ${min} to 2^53 - 1, got ${show(value)}`],
    })
}
