import { decodeResult } from '../../core/validation/codec.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import type { ResolvedDefinition } from '../definition/definition.ts'
import { keyLimitsOf, type StoredKeyLimits } from '../rows/key-limits.ts'
import type { StoredItem } from '../rows/work-columns.ts'
import type { Candidate } from './scheduler.ts'

/**
 * Stores the limits of the claimed items whose key has none, because they were started before a deploy made the
 * limit a function. Otherwise their backlog would run at `UNKNOWN_LIMIT` until the key's next start.
 */
export async function storeMissingKeyLimits(
  tx: Transaction,
  picked: readonly Candidate[],
  claimed: readonly StoredItem[],
  known: ReadonlyMap<string, ResolvedDefinition>,
): Promise<void> {
  const updates = picked.flatMap((item) => {
    const definition = known.get(item.name) as ResolvedDefinition
    const row = lacksLimit(definition, item) ? claimed.find(({ id }) => id === item.id) : undefined
    const limits = row && limitsFor(definition, row)
    if (limits === undefined) return []
    return tx.execute(sql`
      update ${tx.store.table('work')}
      set key_concurrency = ${limits.keyConcurrency}, key_rate = ${limits.keyRate}
      where id = ${item.id}`)
  })
  await Promise.all(updates)
}

function lacksLimit({ options }: ResolvedDefinition, { keyConcurrency, keyRate }: Candidate): boolean {
  return (
    (typeof options.concurrencyPerKey === 'function' && keyConcurrency === null) ||
    (typeof options.ratePerKey?.limit === 'function' && keyRate === null)
  )
}

function limitsFor(
  { name, options }: ResolvedDefinition,
  { input }: StoredItem,
): StoredKeyLimits | undefined {
  try {
    return keyLimitsOf(name, options, decodeResult(input))
  } catch {
    return undefined // an old input may lack the field that the function reads, which must not fail the claim
  }
}
