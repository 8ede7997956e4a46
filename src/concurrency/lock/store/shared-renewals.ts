/**
 * Batches lock renewals that are due at about the same time into one statement. This helps, for example, if
 * one process takes part in many leader elections.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Store } from '../../../store/store.ts'
import type { LockRequest } from '../engine.ts'
import { type LockRow, renewAllStatement } from './statements.ts'

const GATHER_MS = 50
/**
 * Entries with a shorter time to live are renewed individually, because they cannot afford to wait for a
 * batch.
 */
const TTL_MIN_MS = 5_000

type Renewed = LockRow & Pick<LockRequest, 'name' | 'holder'>

const gathering = new WeakMap<
  Store,
  { readonly requests: LockRequest[]; readonly rows: Promise<Renewed[]> }
>()

export function sharesRenewals({ dialect }: Store, { ttlMs }: LockRequest): boolean {
  return dialect.name === 'postgres' && ttlMs >= TTL_MIN_MS
}

/**
 * Renews the entry as part of a batch. Returns undefined if the batch did not cover it, for example because
 * its row was locked or no other renewal was due. The caller must then renew it separately.
 */
export async function renewWithOthers(store: Store, request: LockRequest): Promise<LockRow | undefined> {
  let batch = gathering.get(store)
  if (batch === undefined) {
    const requests: LockRequest[] = []
    const rows = sleep(GATHER_MS).then(() => {
      gathering.delete(store)
      if (requests.length === 1) return []
      const timeoutMs = Math.min(10_000, ...requests.map(({ ttlMs }) => ttlMs / 3))
      return store.autocommit<Renewed>(renewAllStatement(store, requests), { urgent: true, timeoutMs })
    })
    batch = { requests, rows }
    gathering.set(store, batch)
  }
  batch.requests.push(request)
  return (await batch.rows).find(({ name, holder }) => name === request.name && holder === request.holder)
}
