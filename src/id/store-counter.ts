import * as v from 'valibot'
import { storedName } from '../core/validation/option-schemas.ts'
import { sql } from '../store/sql/sql.ts'
import type { BegunTransaction, Store } from '../store/store.ts'
import { sequenceNumber } from './layout.ts'
import { checkFits, LOST_NUMBERS_MAX, type SequenceSource } from './source.ts'

export const StoreCounterOptions = v.object({
  /** The name of the counter. Default `ids`. */
  name: v.optional(storedName(), 'ids'),
  /**
   * The counter never reserves a number below this value. Set it after you restore a backup or switch from
   * another counter. Default: no lowest value.
   */
  notBelow: v.optional(sequenceNumber, 0n),
})

/**
 * Keeps one counter per instance number in the table `id_counter`. Each block of numbers is reserved in one
 * short transaction. Several generators can use the same counter and the same instance number, because no
 * block is reserved twice.
 *
 * If the reply to COMMIT is lost, the block stays unused. After a restore from a backup, pass `notBelow`.
 */
export function storeCounter(
  store: Store,
  { name, notBelow }: v.InferOutput<typeof StoreCounterOptions>,
): SequenceSource {
  return {
    shared: true,
    open: async (instance) => ({
      reserve: (count) =>
        store.transaction((tx) => reserve(tx, { name, instance, count, notBelow }), {
          isolation: 'read-committed',
          urgent: true,
        }),
      close: async () => {},
    }),
  }
}

interface BlockRequest {
  readonly name: string
  readonly instance: number
  readonly count: number
  readonly notBelow: bigint
}

/**
 * The UPDATE locks the row, so no other generator can advance the counter before the SELECT reads it.
 *
 * After a restart or a failover, the counter skips ahead, because it may have lost reservations whose blocks are still
 * in use. Those may include an earlier skip, so a fixed distance would lead to the very same blocks. The distance
 * therefore includes `serverRun`, which is a random value below 2^26. The 48 bits last for two million restarts.
 */
async function reserve(
  tx: BegunTransaction,
  { name, instance, count, notBelow }: BlockRequest,
): Promise<number> {
  const table = tx.store.table('id_counter')
  const floor = notBelow + BigInt(count)
  const { serverRun } = tx.store.dialect
  const skip = sql`case when server_run <> ${serverRun} then cast(${LOST_NUMBERS_MAX} as bigint) + ${serverRun} else 0 end`
  const next = sql`next_sequence + ${BigInt(count)} + ${skip}`
  const advance = (): Promise<number> =>
    tx.execute(sql`
      update ${table}
      set next_sequence = case when ${next} < ${floor} then ${floor} else ${next} end,
        server_run = ${serverRun}
      where name = ${name}
        and instance = ${instance}`)
  if ((await advance()) === 0) {
    // If two generators start concurrently, one inserts the row and both advance it.
    await tx.execute(
      tx.store.dialect.insertRows(
        table,
        [
          { name: 'name', type: 'text' },
          { name: 'instance', type: 'integer' },
          { name: 'next_sequence', type: 'bigint' },
        ],
        [[name, instance, 0n]],
        { skipExisting: '(name, instance)' },
      ),
    )
    await advance()
  }
  const [row] = await tx.query<{ next_sequence: unknown }>(
    sql`select next_sequence from ${table} where name = ${name} and instance = ${instance}`,
  )
  const first = Number(row?.next_sequence) - count
  checkFits(first, count)
  return first
}
