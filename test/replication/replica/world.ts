import { hfOn } from '#support/on-store'
import type { StoreAt } from '#support/store-at'
import { freshStore, type StoreKind } from '#support/stores'
import { createReplica, type RecordReplica } from '../../../src/api/replica.ts'
import { consoleLog, type Logger } from '../../../src/core/diagnostics/log.ts'
import { pnCounter } from '../../../src/replication/crdt/index.ts'
import { defineCollection } from '../../../src/replication/replica/collection.ts'
import type { PeerLink, PeerRequest } from '../../../src/replication/replica/peer-link.ts'
import { LocalReplica } from '../../../src/replication/replica/replica.ts'
import { resolveReplicaOptions } from '../../../src/replication/replica/replica-options.ts'
import type { Store, Transaction } from '../../../src/store/store.ts'

export const COLLECTIONS = {
  customer: defineCollection<{ name: string }>({ merge: 'last-writer-wins' }),
  cart: defineCollection<string[]>({ merge: 'multi-value' }),
  stock: { merge: pnCounter },
  /** This merge is not commutative: its result shows the order in which it received the versions. */
  note: defineCollection<string>({ merge: (versions) => versions.map(({ value }) => value).join(' then ') }),
}

export const MEMBERS = ['berlin', 'oslo', 'paris'] as const

export type Member = string

export interface Site extends AsyncDisposable {
  readonly id: Member
  readonly store: Store
  readonly replica: RecordReplica<Transaction, typeof COLLECTIONS>
  /** The messages that were committed since the last call, taken from the outbox. */
  sent(): Promise<unknown[]>
  receive(payload: unknown, maxMessageAgeMs?: number): Promise<string | undefined>
  readonly link: PeerLink
}

export async function openSite(id: Member, kind: StoreKind = 'sqlite'): Promise<Site> {
  return siteOf(id, await freshStore(kind))
}

export function siteOf(
  id: Member,
  opened: StoreAt,
  members: readonly Member[] = MEMBERS,
  log: Logger = consoleLog,
): Site {
  const { store } = opened
  const options = { id, members, collections: COLLECTIONS, log }
  const replica = createReplica(hfOn(store), options)
  const receiver = new LocalReplica(store, resolveReplicaOptions(options, consoleLog), async () => {})
  return {
    id,
    store,
    replica,
    async sent() {
      // Reads the table directly, because a relay would acquire its leases again for each drain.
      // `running.db.test.ts` uses real relays.
      const rows = await store.read<{ payload: string }>(
        'select sequence, payload from holdfast_outbox order by sequence',
      )
      if (rows.length > 0) await store.execute('delete from holdfast_outbox')
      return rows.map((row) => JSON.parse(row.payload))
    },
    receive: (payload, maxAgeMs) =>
      store.transaction(async (tx) => (await receiver.receive(tx, payload, maxAgeMs))?.kind),
    link: {
      ask: async (question) =>
        JSON.parse(JSON.stringify(await replica.answer(JSON.parse(JSON.stringify(question))))),
    },
    async [Symbol.asyncDispose]() {
      await opened[Symbol.asyncDispose]()
    },
  }
}

/** Reads a record and replaces it in one transaction. Without a value, deletes it. */
export function replace({ store, replica }: Site, name: 'cart' | 'customer', key: string, value?: unknown) {
  return store.transaction(async (tx) => {
    const { context } = await replica.get(tx, name, key)
    return value === undefined
      ? replica.delete(tx, name, key, { context })
      : replica.put(tx, name, key, value as never, { context })
  })
}

/** The request with which a member reports that it has all of the receiver's writes up to `atMs`. */
export function pulledBy(from: Member, atMs: number): PeerRequest {
  const progress = { members: '', ages: [] }
  return { v: 1, set: 'default', from, ask: 'done', atMs, hasPulled: true, hasPushed: false, progress }
}
