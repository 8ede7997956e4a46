/**
 * The audit log, with one entry per action of an operator. An entry is `planned` once its items are counted,
 * `running` from the first batch, and `done` after the last batch.
 *
 * The items of a batch are recorded as `unknown` before they are changed, and get their real outcome
 * afterwards. A crash therefore cannot leave an unrecorded change. The columns `selection` and `progress`
 * hold the plan (see actions.ts), and are cleared when the entry is done.
 */

import { randomUUID } from 'node:crypto'
import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import type { Expiry } from '../../primitives/worker/expiry.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { encodeWorkValue } from '../../work/rows/value.ts'
import type { AuditEntry, Content, ItemResult, Page, Totals } from '../model.ts'
import { limited, redactText, toContent } from '../paging/content.ts'
import type { BoundedReader } from '../paging/reader.ts'
import type { PageRequest, PositionedRow } from '../paging/scan.ts'
import { readPage } from '../paging/search.ts'

export const PLAN_MS = 3_600_000
const KEPT_MS = 90 * 86_400_000
const RESULTS_MAX = 100
const FILTER_SHOWN_MAX = 4_000
const NONE: Totals = { done: 0, skipped: 0, failed: 0, unknown: 0 }

export interface NewEntry {
  readonly actor: string
  readonly action: string
  readonly filter: object
  /** The payload of a signal, or the result of a skipped step. */
  readonly value?: unknown
}

/** Creates an entry and returns its id. */
export async function openEntry(
  store: Store,
  { actor, action, filter, value }: NewEntry,
  selection: string | null = null,
): Promise<string> {
  const id = randomUUID()
  await store.execute(sql`
    insert into ${store.table('audit')} (
      id, at_ms, actor, action_name, target, state, totals, results, selection, sent
    )
    values (
      ${id}, ${store.dialect.nowMs}, ${actor}, ${action}, ${JSON.stringify(filter)}, 'planned',
      ${JSON.stringify(NONE)}, '[]', ${selection},
      ${value === undefined ? null : encodeWorkValue('the value', value)}
    )`)
  return id
}

export const auditExpiries = Object.entries({ planned: PLAN_MS, running: KEPT_MS, done: KEPT_MS }).map(
  ([state, keptMs]): Expiry => ({
    table: 'audit',
    key: 'id',
    where: () => sql`state = ${state}`,
    order: 'at_ms',
    afterMs: keptMs,
  }),
)

/** Records the outcome `unknown` for items that are about to be changed. */
export async function recordStart(store: Store, id: string, items: readonly string[]): Promise<void> {
  await writeResults(
    store,
    id,
    items.map((item) => ({ id: item, outcome: 'unknown', reason: null })),
    { replaced: 0, isDone: false },
  )
}

/** Replaces the `unknown` outcomes from `recordStart` with the real outcomes. Returns the new totals. */
export function recordResults(
  store: Store,
  id: string,
  results: readonly ItemResult[],
  isDone: boolean,
): Promise<Totals> {
  return writeResults(store, id, results, { replaced: results.length, isDone })
}

/** Adds results to an entry. Locks its row, because batches of one plan may run concurrently. */
function writeResults(
  store: Store,
  id: string,
  results: readonly ItemResult[],
  { replaced, isDone }: { replaced: number; isDone: boolean },
): Promise<Totals> {
  const { table, dialect } = store
  return store.transaction(
    async (tx) => {
      const [row] = await tx.query<Record<'totals' | 'results' | 'state', string>>(
        sql`select totals, results, state from ${table('audit')} where id = ${id}${dialect.forUpdate()}`,
      )
      const totals = { ...NONE, ...(JSON.parse(row?.totals ?? '{}') as Totals) }
      totals.unknown = Math.max(0, totals.unknown - replaced)
      for (const { outcome } of results) totals[outcome] += 1
      const latest = new Map(
        [...(JSON.parse(row?.results ?? '[]') as ItemResult[]), ...results].map((result) => [
          result.id,
          result,
        ]),
      )
      const kept = [...latest.values()]
        .sort((a, b) => Number(a.outcome === 'done') - Number(b.outcome === 'done'))
        .slice(0, RESULTS_MAX)
      const state =
        isDone || row?.state === 'done'
          ? sql`state = 'done', selection = null, progress = null`
          : sql`state = 'running'`
      await tx.execute(sql`
        update ${table('audit')}
        set ${state},
          at_ms = ${dialect.nowMs},
          totals = ${JSON.stringify(totals)},
          results = ${JSON.stringify(kept)}
        where id = ${id}`)
      return totals
    },
    { isolation: 'read-committed' },
  )
}

/** Runs `work` and records it in the audit log as an action on one item. Rethrows errors from `work`. */
export async function audited<T>(
  store: Store,
  { item, ...entry }: NewEntry & { readonly item: string },
  work: () => Promise<T>,
  outcomeOf: (value: T) => ItemResult['outcome'] = () => 'done',
): Promise<T> {
  const id = await openEntry(store, entry)
  await recordStart(store, id, [item])
  // Ignore an audit log error here, so that it cannot hide the result of `work`. The entry stays `unknown`.
  const end = (result: ItemResult) => recordResults(store, id, [result], true).catch(() => {})
  try {
    const value = await work()
    await end({ id: item, outcome: outcomeOf(value), reason: null })
    return value
  } catch (error) {
    await end(resultOfError(item, error))
    throw error
  }
}

export function resultOfError(id: string, error: unknown): ItemResult {
  if (!isHoldfastError(error)) return { id, outcome: 'unknown', reason: 'an unexpected error occurred' }
  const outcome = ({ applied: 'done', 'not-applied': 'failed', unknown: 'unknown' } as const)[error.outcome]
  return { id, outcome, reason: errorText(error).slice(0, 300) }
}

export async function listAudit(reader: BoundedReader, request: PageRequest): Promise<Page<AuditEntry>> {
  const scan = {
    from: reader.store.table('audit'),
    time: 'at_ms',
    ranges: [sql`state = 'running'`, sql`state = 'done'`],
  }
  const columns = sql`
    actor, action_name, state, totals, results, ${limited('sent', FILTER_SHOWN_MAX)},
    case
      when octet_length(target) > ${FILTER_SHOWN_MAX} then '{"note":"too long to show"}'
      else target
    end as target`
  const page = await readPage<
    PositionedRow &
      Record<'actor' | 'action_name' | 'target' | 'state' | 'totals' | 'results', string> & {
        sent: string | null
      }
  >(reader, scan, columns, request)
  const items = page.items.map((row) => ({
    id: row.id,
    atMs: Number(row.at_ms),
    actor: row.actor,
    action: row.action_name,
    filter: redactFilter(reader, row.target),
    value: row.sent === null ? null : sentContent(reader, row.sent, row),
    totals: JSON.parse(row.totals),
    results: JSON.parse(row.results),
    isDone: row.state === 'done',
  }))
  return { ...page, items }
}

/**
 * Redacts the signal payload or step result that an action has sent. Calls `redact` once for each kind of
 * work that received the value, and hides the value if any of these calls does.
 */
function sentContent(
  reader: BoundedReader,
  sent: string,
  row: Record<'action_name' | 'target', string>,
): Content {
  const kind = row.action_name === 'work.skip' ? 'result' : 'signal'
  if (reader.redact === undefined) return toContent(reader, sent, { kind, name: '' })
  // `workNames` is missing if the action matched no item, or if its filter is too long to show.
  const { workNames = [] } = JSON.parse(row.target) as { workNames?: string[] }
  let content: Content =
    workNames.length === 0 ? { text: null, withheld: 'redacted' } : { text: sent, withheld: null }
  for (const name of workNames)
    if (content.text !== null) content = toContent(reader, content.text, { kind, name })
  return content
}

/**
 * Hides the search text of an audit entry if `redact` is set, because the operator may have searched for a
 * secret. The text cannot be passed to `redact`, since it belongs to no particular topic or kind of work.
 */
function redactFilter(reader: BoundedReader, target: string): string {
  if (reader.redact === undefined) return target
  const filter = JSON.parse(target) as Partial<Record<'search' | 'error' | 'name' | 'topic', string>>
  const { search, error, topic = '', name = topic } = filter
  return JSON.stringify({
    ...filter,
    ...(search !== undefined && { search: '(hidden)' }),
    ...(error !== undefined && { error: redactText(reader, error, { kind: 'error', name }) ?? '(hidden)' }),
  })
}
