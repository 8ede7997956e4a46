import * as v from 'valibot'
import type { Locks } from '../concurrency/lock/locks.ts'
import { isObject } from '../core/validation/arguments.ts'
import {
  durationMs,
  type EntriesOf,
  functionOf,
  objectWith,
  valueThat,
} from '../core/validation/option-schemas.ts'
import { INTERNALS } from '../core/validation/private-keys.ts'
import type { Store } from '../store/store.ts'
import type { Redact } from './model.ts'

/** The members of a `holdfast(db)` object that the admin API needs. */
export interface AdminDatabase {
  readonly [INTERNALS]: { readonly store: Store }
}

export interface AdminOptions {
  /**
   * Removes secrets from application data and error messages before they are shown or searched. Default:
   * nothing is hidden.
   *
   * The audit log has the payload of an operator's signal, and the result of a skipped step. `redact`
   * receives such a value under the name of each saga that got it. If one name hides the value, it is hidden.
   * With `redact`, the audit log also hides the text of each search.
   */
  readonly redact?: Redact | undefined
  /**
   * The result of `createLocks`. Set this if your locks are not kept in the store's own tables. Default: the
   * locks in the store.
   */
  readonly locks?: Locks | undefined
  /**
   * The participants of two-phase commits, as passed to `createTwoPhase`. Recovery needs them. Default: none.
   */
  readonly participants?: Readonly<Record<string, AdminDatabase>> | undefined
  /** The timeout for each read on PostgreSQL. Default 2,000. */
  readonly statementTimeoutMs?: number | undefined
}

export const STATEMENT_TIMEOUT_MS = 2_000

const participants = v.pipe(
  valueThat<NonNullable<AdminOptions['participants']>>(
    'an object whose values are results of holdfast(db)',
    (all) =>
      isObject('', all) === true && Object.values(all as object).every((one) => one?.[INTERNALS]?.store),
  ),
  v.transform((all) => {
    const stores = Object.entries(all).map(([name, one]) => [name, one[INTERNALS].store] as const)
    return stores.length === 0 ? undefined : Object.fromEntries(stores)
  }),
)

export const AdminSchema = v.object({
  redact: v.optional(functionOf<Redact>()),
  locks: v.optional(objectWith<Locks>('locks', 'list', 'show', 'forceRelease')),
  participants: v.optional(participants),
  statementTimeoutMs: v.optional(durationMs({ min: 1, max: 600_000 }), STATEMENT_TIMEOUT_MS),
} satisfies EntriesOf<AdminOptions>)

export type ResolvedAdmin = v.InferOutput<typeof AdminSchema>
