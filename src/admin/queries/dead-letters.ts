import { matching } from '../../messaging/dead-letters/dead-letters.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { DeadLetterDetails, DeadLetterSummary, DeadLetterViewFilter, Page } from '../model.ts'
import { limited, type MessageContent, messageContent, toErrorView, toReason } from '../paging/content.ts'
import { findKeys } from '../paging/groups.ts'
import { allOf, type BoundedReader, COUNT_MAX, numberOrNull } from '../paging/reader.ts'
import type { PageRequest, PositionedRow, Scan } from '../paging/scan.ts'
import { readPage } from '../paging/search.ts'

/** The columns of a `SummaryRow`, without `id`. */
export const SUMMARY = sql`
  source, topic, message_key, message_id, cause,
  coalesce(error, reason) as error,
  attempts, failed_at_ms, retry_requested, is_overtaken`

export interface SummaryRow
  extends Record<'id' | 'source' | 'topic' | 'message_id' | 'cause' | 'error', string>,
    Record<'attempts' | 'failed_at_ms' | 'retry_requested' | 'is_overtaken', unknown> {
  readonly message_key: string | null
}

export async function listDeadLetters(
  reader: BoundedReader,
  filter: DeadLetterViewFilter,
  request: PageRequest,
  { isOldestFirst = false } = {},
): Promise<Page<DeadLetterSummary>> {
  const page = await readPage<SummaryRow & PositionedRow>(
    reader,
    { ...(await scanDeadLetters(reader, filter)), isOldestFirst },
    SUMMARY,
    request,
  )
  return { ...page, items: page.items.map((row) => toDeadLetterSummary(reader, row)) }
}

export async function showDeadLetter(reader: BoundedReader, id: string): Promise<DeadLetterDetails | null> {
  const [row] = await reader.store.read<SummaryRow & MessageContent & { published_at_ms: unknown }>(sql`
    select
      id, ${SUMMARY}, published_at_ms,
      ${limited('payload', reader.isExact ? reader.maxCount : undefined)},
      ${limited('headers')}
    from ${reader.store.table('dead_letter')}
    where id = ${id}`)
  if (row === undefined) return null
  const error = toErrorView(reader, row.error, row.topic)
  const invalid = error.causes.find(({ code }) => code === 'MESSAGE_INVALID' || code === 'PAYLOAD_INVALID')
  return {
    ...toDeadLetterSummary(reader, row),
    publishedAtMs: numberOrNull(row.published_at_ms),
    error,
    issues: invalid?.message ? issuesOf(invalid.message) : [],
    ...messageContent(reader, row),
  }
}

/** Maps each dead letter's id to a label: its topic and key. Uses the message id if there is no key. */
export async function labelDeadLetters(
  { store }: BoundedReader,
  ids: readonly string[],
): Promise<Map<string, string>> {
  const rows = await store.read<{ id: string; topic: string; name: string }>(sql`
    select id, topic, substr(coalesce(nullif(message_key, ''), message_id), 1, 200) as name
    from ${store.table('dead_letter')}
    where ${matching(store, { ids })}`)
  return new Map(rows.map(({ id, topic, name }) => [id, `${topic}: ${name}`]))
}

/** Translates a filter into the index ranges that contain the matching dead letters. */
export async function scanDeadLetters(
  reader: BoundedReader,
  { cause, olderThanMs, search, match, ...fields }: DeadLetterViewFilter,
  condition?: Sql,
): Promise<Scan> {
  const { store, nowMs } = reader
  const isExact = search !== undefined && match === 'exact'
  const isNarrow = fields.ids !== undefined || fields.key !== undefined || isExact
  const lead = cause === undefined || isNarrow ? undefined : { column: 'cause', value: cause }
  const where = allOf(
    matching(store, fields),
    cause !== undefined && isNarrow && sql`cause = ${cause}`,
    condition,
  )
  // The index starts with `column`. To use the index without a filter on `column`, scan once per value.
  const column = lead === undefined ? 'source' : 'topic'
  const isIndexed = isNarrow || fields.topic !== undefined || fields[column] !== undefined
  const found = isIndexed ? undefined : await findKeys(reader, { table: 'dead_letter', columns: [column] })
  return {
    from: store.table('dead_letter'),
    // `+ 0` disables the index on `failed_at_ms`, so that the planner looks up the ids by primary key.
    time: fields.ids === undefined ? 'failed_at_ms' : 'failed_at_ms + 0',
    ranges: isExact
      ? rangesOfText(reader, search).map((range) => allOf(range, where))
      : found === undefined || found.hasMore
        ? [where]
        : found.keys.map((key) => sql`${sql.raw(column)} = ${key[column]} and ${where}`),
    lead,
    untilMs: olderThanMs === undefined ? undefined : nowMs - olderThanMs,
    search:
      search === undefined || isExact
        ? undefined
        : {
            text: search,
            plain: ['message_id', 'message_key'],
            error: sql`reason`,
            errorColumns: ['reason'],
            kind: 'payload',
            name: 'topic',
          },
  }
}

/**
 * Returns the conditions that together match the dead letters with this key, id or message id. Message ids have no
 * index, so only a limited number of rows is searched for them.
 */
function rangesOfText({ store }: BoundedReader, text: string): Sql[] {
  const ids = sql`
    select id
    from (select id, message_id from ${store.table('dead_letter')} limit ${COUNT_MAX}) as searched
    where message_id = ${text}
    union all
    select ${text}`
  return [matching(store, { key: text }), sql`id in (${ids}) and coalesce(message_key, '') <> ${text}`]
}

export function toDeadLetterSummary(reader: BoundedReader, row: SummaryRow): DeadLetterSummary {
  return {
    id: row.id,
    source: row.source,
    topic: row.topic,
    key: row.message_key,
    messageId: row.message_id,
    cause: row.cause,
    reason: toReason(reader, row.error, row.topic),
    attempts: Number(row.attempts),
    failedAtMs: Number(row.failed_at_ms),
    retryRequested: Number(row.retry_requested) === 1,
    isOvertaken: Number(row.is_overtaken) === 1,
  }
}

/**
 * Extracts the validation errors from the message of a PAYLOAD_INVALID error. A validation error without a
 * path refers to the whole payload.
 */
function issuesOf(reason: string): DeadLetterDetails['issues'] {
  const issues = [...reason.matchAll(/[:;] (\$[.[].*?): ([^;]+)/g)].map(([, path = '', message = '']) => ({
    path,
    message,
  }))
  return issues.length > 0
    ? issues
    : [{ path: '$', message: reason.split(': ').slice(1).join(': ') || reason }]
}
