import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { type JournalTree, readTrees } from '../../work/replay/restart/journal-tree.ts'

const JOURNALS_PER_READ = 100
/** One read ends with the journal that reaches this number. The calls of children are not counted. */
const CALLS_PER_READ = 10_000

/** Reads a journal without its large results, which is enough to decide what an action would do. */
export async function readJournal(store: Store, id: string): Promise<JournalTree | undefined> {
  return (await readWithoutResults(store, [id]))[0]
}

/** Like `readJournal`, for any number of items. Only a few journals are in memory at a time. */
export async function* readJournals(store: Store, ids: readonly string[]): AsyncGenerator<JournalTree> {
  for (let i = 0; i < ids.length; i += JOURNALS_PER_READ) {
    for (const some of await splitByCalls(store, ids.slice(i, i + JOURNALS_PER_READ)))
      yield* await readWithoutResults(store, some)
  }
}

function readWithoutResults(store: Store, ids: readonly string[]): Promise<JournalTree[]> {
  return readTrees({ store, query: store.read, omitsResults: true }, ids)
}

async function splitByCalls(store: Store, ids: readonly string[]): Promise<string[][]> {
  const rows = await store.read<{ id: string; calls: unknown }>(sql`
    select id, (select count(*) from ${store.table('work_call')} where incarnation = s.incarnation) as calls
    from ${store.table('work')} as s
    where ${store.dialect.isOneOf(sql`id`, 'text', ids)}
    order by id`)
  const groups: string[][] = []
  let calls = CALLS_PER_READ
  for (const row of rows) {
    if (calls >= CALLS_PER_READ) {
      groups.push([])
      calls = 0
    }
    groups.at(-1)?.push(row.id)
    calls += Number(row.calls)
  }
  return groups
}
