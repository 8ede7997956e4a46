/**
 * Records which store has which key, so that a process whose `storeOf` maps keys differently is rejected
 * before it writes.
 *
 * It would not be enough to record a key in its own store, because a process with a different mapping never
 * looks there. With one central directory, no new key could be used while that directory is down. So each
 * fact is written to two stores: the one that it concerns, and a second one, the *witness*.
 *
 * - If the store concerned has the fact, no other store is asked.
 * - Otherwise all stores are read. Even if one store is down, the second copy of an existing fact is found.
 * - All processes insert a new fact in the same order: the home store first, then by name. If two processes
 *   with different mappings race, both insert into the first reachable store, whose primary key lets only one
 *   of them win.
 *
 * This detects mistakes, and is not a consensus protocol. It can miss one if both stores of a fact are unreachable.
 */

import { orAbort } from '../core/time/abort.ts'
import { refuseNesting } from '../store/orm/application-tx.ts'
import { sql } from '../store/sql/sql.ts'
import type { Store } from '../store/store.ts'

/** A store that takes longer than this is skipped until it responds again. */
const PATIENCE_MS = 2_000
/** The callers of `shards.of` may be in transactions that fill the pool. */
const LIMITS = { urgent: true } as const

export class Directory {
  readonly #stores: () => readonly Store[]
  /** The stores that failed or timed out. `isAsked` is true while a query to the store is still pending. */
  readonly #silent = new Map<Store, { isAsked: boolean }>()

  /**
   * `stores` returns the stores in the order in which new facts are written: the home store first, then by
   * name.
   */
  constructor(stores: () => readonly Store[]) {
    this.#stores = stores
  }

  /**
   * Returns the recorded value, and records `proposed` if none exists. Throws if the store `own` fails, but
   * tolerates failures of the other stores.
   */
  async agree(own: Store, subject: string, proposed: string): Promise<string> {
    const known = await readFact(own, subject)
    if (known !== undefined) return known
    for (const store of this.#stores())
      if (store.dialect.singleWriter) refuseNesting('shards.of', store, { isRead: true })
    let value = (await this.find(subject, own)) ?? proposed
    const stores = this.#stores()
    for (const store of stores) {
      const recorded = await (store === own
        ? recordFact(own, subject, value)
        : this.#ifUp(store, () => recordFact(store, subject, value)))
      value = recorded ?? value
      if (recorded === undefined || store === own) continue
      return stores.indexOf(own) < stores.indexOf(store) ? value : recordFact(own, subject, value)
    }
    return value
  }

  /** Returns the value that any reachable store has recorded. */
  async find(subject: string, except?: Store): Promise<string | undefined> {
    const others = this.#stores().filter((store) => store !== except)
    const found = await Promise.all(others.map((store) => this.#ifUp(store, () => readFact(store, subject))))
    return found.find((value) => value !== undefined)
  }

  async #ifUp<T>(store: Store, ask: () => Promise<T>): Promise<T | undefined> {
    const silence = this.#silent.get(store)
    if (silence?.isAsked) return undefined
    const current = { isAsked: true }
    const answer = (silence ? readFact(store, '').then(() => undefined) : ask()).then(
      (value) => {
        this.#silent.delete(store)
        return value
      },
      () => void Object.assign(current, { isAsked: false }),
    )
    const passOver = () => void this.#silent.set(store, current)
    return silence ? passOver() : orAbort(answer, AbortSignal.timeout(PATIENCE_MS)).catch(passOver)
  }
}

export async function readFact(store: Store, subject: string): Promise<string | undefined> {
  const [row] = await store.autocommit<{ value: string }>(
    sql`select value from ${store.table('placement')} where subject = ${subject}`,
    { ...LIMITS, readOnly: true },
  )
  return row?.value
}

/**
 * Inserts the fact unless it exists, and returns the stored value. Unlike `do nothing`, the no-op update
 * returns the existing row, even if it was inserted concurrently.
 */
async function recordFact(store: Store, subject: string, value: string): Promise<string> {
  const upsert = sql`
    insert into ${store.table('placement')} as fact (subject, value)
    values (${subject}, ${value})
    on conflict (subject) do update
    set value = fact.value
    returning value`
  const [row] = await store.autocommit<{ value: string }>(upsert, LIMITS)
  return row?.value as string
}

/** Like `agree`, but uses only this store. For facts such as the store's own id and name. */
export async function ownFact(store: Store, subject: string, proposed: string): Promise<string> {
  return (await readFact(store, subject)) ?? recordFact(store, subject, proposed)
}
