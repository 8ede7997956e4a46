import { HoldfastError } from '../core/errors.ts'
import { sql } from '../store/sql.ts'
import type { Store } from '../store/store.ts'
import type { OwnTransaction } from '../store/transaction.ts'
import { sourceOf } from './tables.ts'

interface OutboxParts {
  readonly name: string
  readonly partitions: number
}

/** A lock on the tables, for example of a migration, must not stop the relay without a log line. */
const LIMIT_MS = 5_000

/**
 * Stores the number of partitions of an outbox. Refuses a relay with another number, because messages in the partitions
 * that it does not know would wait forever, and the messages of one key would be in two partitions.
 *
 * The number is stored as the owner of a row in the lease table that never expires. It can change while the outbox is
 * empty and no relay holds a partition.
 * @throws CONFIG_INVALID
 */
export async function agreeOnPartitions(store: Store, { name, partitions }: OutboxParts): Promise<void> {
  const scope = `${sourceOf(name)}/partitions`
  const which = sql`scope = ${scope} and name = ${NAME}`
  const owner = sql`select owner from ${store.table('lease')} where ${which}`
  // First without a lock, so that a process that is suspended here blocks nobody.
  const [known] = await store.transaction((tx) => tx.query<{ owner: string }>(owner), {
    readOnly: true,
    isolation: 'read-committed',
    timeoutMs: LIMIT_MS,
  })
  if (Number(known?.owner) === partitions) return
  await store.transaction(
    async (tx) => {
      const row = [scope, NAME, String(partitions), 0, 0]
      await tx.execute(
        store.dialect.insertRows(store.table('lease'), COLUMNS, [row], { onConflict: 'ignore' }),
      )
      const [found] = await tx.query<{ owner: string }>(sql`${owner}${store.dialect.forUpdate()}`)
      const stored = Number(found?.owner)
      if (stored === partitions) return
      if (await isInUse(tx, name)) {
        const problem = `the outbox "${name}" has ${stored} partitions, but this process is configured with ${partitions}; configure the same number everywhere, or stop all relays and empty the outbox before the change`
        throw new HoldfastError('CONFIG_INVALID', { subject: 'createOutbox', problems: [problem] })
      }
      await tx.execute(sql`update ${store.table('lease')} set owner = ${String(partitions)} where ${which}`)
    },
    { isolation: 'read-committed', timeoutMs: LIMIT_MS },
  )
}

const NAME = 'count'

const COLUMNS = [
  { name: 'scope', type: 'text' },
  { name: 'name', type: 'text' },
  { name: 'owner', type: 'text' },
  { name: 'epoch', type: 'bigint' },
  { name: 'until_ms', type: 'bigint' },
] as const

async function isInUse(tx: OwnTransaction, name: string): Promise<boolean> {
  const { store } = tx
  const rows = await tx.query(
    sql`select 1 as used from ${store.table('outbox')} where name = ${name} union all select 1 from ${store.table('outbox_later')} where name = ${name} union all select 1 from ${store.table('lease')} where scope = ${sourceOf(name)} and until_ms > ${store.dialect.nowMs} limit 1`,
  )
  return rows.length > 0
}
