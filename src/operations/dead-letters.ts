import { matching } from '../outbox/dead-letters.ts'
import { type Sql, sql } from '../store/index.ts'
import { limited, type MessageContent, messageContent } from './content.ts'
import { countGroups, findKeys, type Grouping, totalOf } from './groups.ts'
import type { Groups, Letter, LetterDetails, LetterFilter, LetterGroup, Page } from './model.ts'
import { allOf, numberOrNull, type Reader } from './reader.ts'
import { type PageRequest, type Placed, readPage, type Scan } from './scan.ts'

const BY_CAUSE: Grouping<'topic' | 'cause'> = {
  table: 'dead_letter',
  columns: ['topic', 'cause'],
  order: 'failed_at_ms',
  time: 'failed_at_ms',
}

export async function groupLetters(reader: Reader): Promise<Groups<LetterGroup>> {
  const { groups, hasMore } = await countGroups(reader, BY_CAUSE)
  return {
    groups: groups
      .map(({ key, count, oldestAgeMs }) => ({ ...key, count, oldestAgeMs }))
      .sort((a, b) => b.count.value - a.count.value || b.oldestAgeMs - a.oldestAgeMs),
    hasMore,
    total: totalOf(reader, groups, hasMore),
  }
}

export async function listLetters(
  reader: Reader,
  filter: LetterFilter,
  request: PageRequest,
): Promise<Page<Letter>> {
  const page = await readPage<Row>(reader, await scanLetters(reader, filter), COLUMNS, request)
  return { ...page, items: page.items.map(toLetter) }
}

export async function showLetter(reader: Reader, id: string): Promise<LetterDetails | null> {
  const [row] = await reader.store.read<
    Row & MessageContent & { published_at_ms: unknown; stack: string | null }
  >(
    sql`select id, failed_at_ms as at_ms, ${COLUMNS}, published_at_ms, stack, ${limited('payload')}, ${limited('headers')}
      from ${reader.store.table('dead_letter')} where id = ${id}`,
  )
  if (row === undefined) return null
  return {
    ...toLetter(row),
    publishedAtMs: numberOrNull(row.published_at_ms),
    stack: reader.redact === undefined ? row.stack : framesOf(row.stack),
    issues: /^(MESSAGE|PAYLOAD)_INVALID$/.test(row.error_code ?? '') ? issuesOf(row.reason) : [],
    ...messageContent(reader, row),
  }
}

export async function scanLetters(
  reader: Reader,
  { cause, olderThanMs, search, ...fields }: LetterFilter,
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
  // If the filter does not name the first column of an index, each value of that column becomes a range.
  const column = lead === undefined ? 'source' : 'topic'
  const isIndexed = isNarrow || fields.topic !== undefined || fields[column] !== undefined
  const found = isIndexed ? undefined : await findKeys(reader, { table: 'dead_letter', columns: [column] })
  return {
    from: store.table('dead_letter'),
    // With `+ 0`, no index provides the order, so ids are looked up by the primary key.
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

interface Row extends Placed {
  readonly source: string
  readonly topic: string
  readonly message_key: string | null
  readonly message_id: string
  readonly cause: string
  readonly reason: string
  readonly error_code: string | null
  readonly attempts: number
  readonly retry_requested: number
}

const COLUMNS = sql`source, topic, message_key, message_id, cause, reason, error_code, attempts, retry_requested`

function toLetter(row: Row): Letter {
  return {
    id: row.id,
    source: row.source,
    topic: row.topic,
    key: row.message_key,
    messageId: row.message_id,
    cause: row.cause,
    reason: row.reason,
    errorCode: row.error_code,
    attempts: Number(row.attempts),
    failedAtMs: Number(row.at_ms),
    retryRequested: Number(row.retry_requested) === 1,
  }
}

/** Omits the messages in a stack. Its causes come from drivers and parsers, which quote the values that they reject. */
function framesOf(stack: string | null): string | null {
  return stack?.match(/^ {4}at .*:\d+:\d+\)?$|^caused by/gm)?.join('\n') ?? null
}

/** Reverses the message of PAYLOAD_INVALID, which omits the path of the whole value. */
function issuesOf(reason: string): LetterDetails['issues'] {
  const issues = [...reason.matchAll(/[:;] (\$[.[].*?): ([^;]+)/g)].map(([, path = '', message = '']) => ({
    path,
    message,
  }))
  return issues.length > 0
    ? issues
    : [{ path: '$', message: reason.split(': ').slice(2).join(': ') || reason }]
}
