import {
  type DeadLetter,
  type DeadLetterRow,
  deadLetterColumns,
  matching,
  readDeadLetter,
  SUMMARY,
  type SummaryRow,
  toDeadLetter,
  toSummary,
} from '../../../messaging/dead-letters/dead-letters.ts'
import { type Sql, sql } from '../../../store/sql/sql.ts'
import type {
  DeadLetterDetails,
  DeadLetterGroup,
  DeadLetterSummary,
  DeadLetterViewFilter,
  Groups,
  Page,
} from '../model.ts'
import { limited, messageContent } from '../paging/content.ts'
import { countGroups, findKeys, type Grouping, totalOf } from '../paging/groups.ts'
import { allOf, type BoundedReader, numberOrNull } from '../paging/reader.ts'
import { type PageRequest, type PositionedRow, readPage, type Scan } from '../paging/scan.ts'

const BY_CAUSE: Grouping<'topic' | 'cause'> = {
  table: 'dead_letter',
  columns: ['topic', 'cause'],
  order: 'failed_at_ms',
  time: 'failed_at_ms',
}

export async function groupDeadLetters(reader: BoundedReader): Promise<Groups<DeadLetterGroup>> {
  const { groups, hasMore } = await countGroups(reader, BY_CAUSE)
  return {
    groups: groups
      .map(({ key, count, oldestAgeMs }) => ({ ...key, count, oldestAgeMs }))
      .sort((a, b) => b.count.value - a.count.value || b.oldestAgeMs - a.oldestAgeMs),
    hasMore,
    total: totalOf(reader, groups, hasMore),
  }
}

export async function listDeadLetters(
  reader: BoundedReader,
  filter: DeadLetterViewFilter,
  request: PageRequest,
): Promise<Page<DeadLetterSummary>> {
  const page = await readPage<SummaryRow & PositionedRow>(
    reader,
    await scanDeadLetters(reader, filter),
    SUMMARY,
    request,
  )
  return { ...page, items: page.items.map(toDeadLetterSummary) }
}

/** Returns the oldest dead letters for the command line. Their payloads are included and are not redacted. */
export async function listWholeDeadLetters(
  reader: BoundedReader,
  filter: DeadLetterViewFilter,
  limit: number,
): Promise<Page<DeadLetter>> {
  const scan = { ...(await scanDeadLetters(reader, filter)), isOldestFirst: true }
  const page = await readPage<DeadLetterRow & PositionedRow>(reader, scan, deadLetterColumns(), { limit })
  return { ...page, items: page.items.map(toDeadLetter) }
}

export async function showDeadLetter(reader: BoundedReader, id: string): Promise<DeadLetterDetails | null> {
  const row = await readDeadLetter(reader.store, id, sql`${limited('payload')}, ${limited('headers')}`)
  if (row === undefined) return null
  return {
    ...toDeadLetterSummary(row),
    publishedAtMs: numberOrNull(row.published_at_ms),
    stack: reader.redact === undefined ? row.stack : stackFramesOnly(row.stack),
    issues: /^(MESSAGE|PAYLOAD)_INVALID$/.test(row.error_code ?? '') ? issuesOf(row.reason) : [],
    ...messageContent(reader, row),
  }
}

/** Maps each dead letter's id to a label: its topic and key. Uses the message id if there is no key. */
export async function labelDeadLetters(
  { store }: BoundedReader,
  ids: readonly string[],
): Promise<Map<string, string>> {
  const rows = await store.read<{ id: string; topic: string; name: string }>(
    sql`select id, topic, substr(coalesce(nullif(message_key, ''), message_id), 1, 200) as name
      from ${store.table('dead_letter')} where ${matching(store, { ids })}`,
  )
  return new Map(rows.map(({ id, topic, name }) => [id, `${topic}: ${name}`]))
}

/** Translates a filter into the index ranges that contain the matching dead letters. */
export async function scanDeadLetters(
  reader: BoundedReader,
  { cause, olderThanMs, search, ...fields }: DeadLetterViewFilter,
  condition?: Sql,
): Promise<Scan> {
  const { store, nowMs } = reader
  const isNarrow = fields.ids !== undefined || fields.key !== undefined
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
    ranges:
      found === undefined || found.hasMore
        ? [where]
        : found.keys.map((key) => sql`${sql.raw(column)} = ${key[column]} and ${where}`),
    lead,
    untilMs: olderThanMs === undefined ? undefined : nowMs - olderThanMs,
    search:
      search === undefined
        ? undefined
        : { text: search, plain: ['message_id', 'message_key', 'reason'], kind: 'payload', name: 'topic' },
  }
}

export function toDeadLetterSummary(row: SummaryRow): DeadLetterSummary {
  return { ...toSummary(row), cause: row.cause }
}

/** Keeps only the code locations of a stack trace, because error messages often quote application data. */
function stackFramesOnly(stack: string | null): string | null {
  return stack?.match(/^ {4}at .*:\d+:\d+\)?$|^caused by/gm)?.join('\n') ?? null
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
    : [{ path: '$', message: reason.split(': ').slice(2).join(': ') || reason }]
}
