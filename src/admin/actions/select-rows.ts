import { HoldfastError } from '../../core/errors/errors.ts'
import type { Sql } from '../../store/sql/sql.ts'
import type { BoundedReader, Context } from '../paging/reader.ts'
import { type PageRequest, type PositionedRow, readRows, type Scan } from '../paging/scan.ts'
import { applySearch } from '../paging/search.ts'

/** Reads the oldest rows of a list that an action applies to. */
export async function selectRows<Row extends PositionedRow>(
  { read }: Context,
  scanOf: (reader: BoundedReader) => Promise<Scan>,
  columns: Sql,
  page: PageRequest,
) {
  const found = await read(async (reader) => {
    const { scan, note } = await applySearch(reader, await scanOf(reader))
    return { rows: await readRows<Row>(reader, { ...scan, isOldestFirst: true }, columns, page), note }
  })
  if (found === null) throw new HoldfastError('SCHEMA_VERSION_MISMATCH', { found: 0 })
  return found
}
