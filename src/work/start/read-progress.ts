/** Reads what an item has reported, for its handle. journal/progress.ts writes it. */
import { HoldfastError } from '../../core/errors/errors.ts'
import { decodeResult } from '../../core/validation/codec.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { ERASED_REASON } from '../rows/rows.ts'
import { isItem } from '../rows/signals.ts'

/**
 * Returns the latest report, or undefined if there is none.
 * @throws WORK_NOT_FOUND, DATA_ERASED
 */
export async function readProgress(
  store: Store,
  id: string,
  of: { readonly name: string; readonly type: 'job' | 'saga' | 'schedule' } | undefined,
): Promise<unknown> {
  const [row] = await store.read<{ progress: string | null; is_erased: unknown }>(sql`
    select progress, case when reason = ${ERASED_REASON} then 1 else 0 end as is_erased
    from ${store.table('work')}
    where ${isItem(id, of?.name)}`)
  if (row === undefined) throw new HoldfastError('WORK_NOT_FOUND', { id, type: of?.type })
  if (Number(row.is_erased) === 1)
    throw new HoldfastError('DATA_ERASED', { subject: `${of?.type ?? 'saga'} "${id}"` })
  return decodeResult(row.progress)
}
