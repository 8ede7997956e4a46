/** Finds the events, steps and requested starts that wait for a handler or a definition. */
import { chainOf, parseError } from '../../core/error-record.ts'
import { plural } from '../../core/text/plural.ts'
import { readDrainedScopes } from '../../primitives/lease/drained.ts'
import { sql } from '../../store/sql/sql.ts'
import { liveRunnersFrom } from '../../work/rows/holders.ts'
import type { Warning } from '../model.ts'
import { countGroups, findKeys, type Grouping, keyRows } from '../paging/groups.ts'
import { type BoundedReader, COUNT_MAX } from '../paging/reader.ts'
import { itemsChecked, UNFINISHED } from './work-counts.ts'
import { readTypes } from './work-types.ts'

type Wait = Warning & { readonly oldestAgeMs: number }
type WaitingRow = Record<'name' | 'error' | 'n' | 'since_ms', string>

export async function findEventsWithoutHandler({ store, nowMs }: BoundedReader): Promise<Wait[]> {
  const rows = await store.read<WaitingRow>(sql`
    select scope as name, min(error) as error, count(*) as n, min(parked_at_ms) as since_ms
    from (
      select scope, error, lacks_handler, parked_at_ms
      from ${store.table('inbox_parked')}
      limit ${COUNT_MAX}
    ) as p
    where lacks_handler = 1
    group by scope
    order by scope`)
  return rows.map((row) => toWait(row, 'event', `"${row.name}"`, nowMs))
}

/**
 * The stored states in which an item may be waiting for a retry. They include `running`, because the item
 * stays in its runner's memory during a short delay.
 */
const MAY_RETRY = ['retrying', 'running', 'compensating']

/**
 * Finds work that is being retried because a handler is missing. Checks the oldest items of each kind and
 * state separately, so that a large backlog of one kind cannot hide the others.
 */
export async function findStepsWithoutHandler(reader: BoundedReader): Promise<Wait[]> {
  const { store, nowMs } = reader
  const keys = (await findKeys(reader, UNFINISHED)).keys.filter(({ state }) => MAY_RETRY.includes(state))
  if (keys.length === 0) return []
  const limit = itemsChecked(reader)
  const failureOfItem = sql`
    select began_at_ms || ' ' || failure
    from ${store.table('work_call')}
    where incarnation = s.incarnation
      and attempts > 0
      and lacks_handler = 1
    order by position
    limit 1`
  const oldestItems = sql`
    select (${failureOfItem}) as found
    from ${store.table('work')} as s
    where s.state = g.state
      and s.name = g.name
    order by s.started_at_ms
    limit ${limit}`
  // The three aggregates are joined into one string, because a scalar subquery can return only one column.
  const rows = await store.read<{ name: string; found: string | null }>(sql`
    select
      g.name,
      (select count(*) || ' ' || count(found) || ' ' || min(found) from (${oldestItems}) as checked) as found
    from ${keyRows(reader, ['state', 'name'], keys)}
    order by g.name`)
  const groups = rows.flatMap(({ name, found }) => {
    if (found === null) return []
    const [checked, n, sinceMs, ...words] = found.split(' ')
    return {
      name,
      n: Number(n),
      isCapped: Number(checked) === limit,
      sinceMs: Number(sinceMs),
      error: words.join(' '),
    }
  })
  const typeOf = await readTypes(
    reader,
    groups.map(({ name }) => name),
  )
  return [...new Map(groups.map(({ name, error }) => [name, error]))].map(([name, error]) => {
    const own = groups.filter((group) => group.name === name)
    const n = `${own.reduce((sum, group) => sum + group.n, 0)}${own.some(({ isCapped }) => isCapped) ? '+' : ''}`
    const since_ms = String(Math.min(...own.map(({ sinceMs }) => sinceMs)))
    const type = typeOf(name)
    return toWait(
      { name, error, n, since_ms },
      type === 'saga' ? 'step' : 'attempt',
      `${type} "${name}"`,
      nowMs,
    )
  })
}

function toWait({ n, error, since_ms }: WaitingRow, noun: string, subject: string, nowMs: number): Wait {
  const reason = chainOf(parseError(error)).at(-1)?.message
  return {
    kind: 'handler',
    level: 'warning',
    subject,
    found: `${plural(String(n), noun)} of ${subject} ${Number(n) === 1 ? 'waits' : 'wait'} for a handler: ${reason}`,
    advice: 'deploy the missing code, and the work resumes automatically',
    oldestAgeMs: Math.max(0, nowMs - Number(since_ms)),
  }
}

export const START_REQUESTS: Grouping<'name'> = {
  table: 'work_request',
  columns: ['name'],
  order: 'number',
  time: 'requested_at_ms',
}

/**
 * A start request is reported after this time. A worker that has its definition normally picks it up within
 * about a second.
 */
const OVERDUE_MS = 10_000

export async function findWaitingStarts(reader: BoundedReader): Promise<Wait[]> {
  const { store } = reader
  const { groups } = await countGroups(reader, START_REQUESTS)
  if (groups.length === 0) return []
  const running = await store.read<{ name: string }>(
    sql`select distinct r.name from ${liveRunnersFrom(store)}`,
  )
  const drained = await readDrainedScopes(store)
  const typeOf = await readTypes(
    reader,
    groups.map(({ key }) => key.name),
  )
  return groups.flatMap(({ key: { name }, count, oldestAgeMs }): Wait[] => {
    const hasRunner = running.some((runner) => runner.name === name)
    // Requests named `transaction` get the grace period even if this database has no runner for them, because
    // `holdfast serve` can collect them while its runner uses another database.
    if ((hasRunner || name === 'transaction') && oldestAgeMs < OVERDUE_MS) return []
    const starts = plural(`${count.value}${count.isCapped ? '+' : ''}`, 'requested start')
    return [
      {
        kind: 'start',
        level: !hasRunner && drained.includes(`work/${name}`) ? 'note' : 'warning',
        subject: `${typeOf(name)} "${name}"`,
        found: `no worker has processed ${starts} of "${name}"`,
        advice: hasRunner
          ? 'see the log of its workers'
          : 'check the name, and start a worker that includes it',
        oldestAgeMs,
      },
    ]
  })
}
