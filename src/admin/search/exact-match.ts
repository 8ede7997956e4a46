/**
 * Decides whether a filter's text selects one id or key, or everything that contains the text.
 *
 * The decision ignores the other fields of the filter. Otherwise `order-46` would select `order-460` in every state
 * that `order-46` is not in. It is made once for a whole list or action, because an action may delete the item that
 * has made the text exact.
 */

import { sql } from '../../store/sql/sql.ts'
import type { Page, TextFilter, TextMatch } from '../model.ts'
import type { BoundedReader } from '../paging/reader.ts'
import { readRows } from '../paging/scan.ts'
import { scanDeadLetters } from '../queries/dead-letters.ts'
import { listMessages } from '../queries/messages.ts'
import { scanWork } from '../queries/work-list.ts'

type Searching = TextFilter & { readonly search?: string }

const ONE = { limit: 1 }

const HAS_EXACT = {
  async work(reader, search) {
    const scan = await scanWork(reader, { search, match: 'exact' })
    return (await readRows(reader, scan, sql`1 as one`, ONE)).length > 0
  },
  async 'dead-letters'(reader, search) {
    const scan = await scanDeadLetters(reader, { search, match: 'exact' })
    return (await readRows(reader, scan, sql`1 as one`, ONE)).length > 0
  },
  async messages(reader, search) {
    for (const state of ['parked', 'blocked', 'queued', 'ready', 'delayed'] as const)
      if ((await listMessages(reader, { state, search, match: 'exact' }, ONE)).items.length > 0) return true
    return false
  },
} satisfies Record<string, (reader: BoundedReader, search: string) => Promise<boolean>>

export type SearchedList = keyof typeof HAS_EXACT

/** Returns the filter with `match`, if it has a text. */
export async function withMatch<Filter extends Searching>(
  reader: BoundedReader,
  list: SearchedList,
  filter: Filter,
): Promise<Filter> {
  if (filter.search === undefined || filter.match !== undefined) return filter
  const match: TextMatch = (await HAS_EXACT[list](reader, filter.search)) ? 'exact' : 'partial'
  return { ...filter, match }
}

/** Makes a function that reads a page decide the match first, and report it. */
export function matched<Filter extends Searching, Request, Item>(
  list: SearchedList,
  readPage: (reader: BoundedReader, filter: Filter, request: Request) => Promise<Page<Item>>,
) {
  return async (reader: BoundedReader, given: Filter, request: Request): Promise<Page<Item>> => {
    const filter = await withMatch(reader, list, given)
    const { search, match } = filter
    return { ...(await readPage(reader, filter, request)), ...(search !== undefined && match && { match }) }
  }
}
