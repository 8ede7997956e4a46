/**
 * Builds the histories of the soak test from three sources, which it reads without Holdfast:
 * - The journal file lists all publishes in real-time order.
 * - The table `sent` contains the publishes that survived all failovers.
 * - The `handled` tables contain one row per committed run of a handler.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkDelivery } from '#support/history/check-delivery'
import type { HistoryEvent } from '#support/history/event'
import { describeVerdict } from '#support/history/verdict'
import { openSqlite } from '#support/sqlite'
import { query } from './cluster.ts'
import { GROUPS, type Group, type JournalLine, type Places } from './routes.ts'

/** Writes one history per group into `folder`. Returns true if all of them are valid. */
export async function checkHistories(places: Places, folder: string): Promise<boolean> {
  const lines = readFileSync(places.journal, 'utf8').trimEnd().split('\n')
  const journal = lines.map((line) => JSON.parse(line) as JournalLine)
  const survivors = new Set(await readSent(places.cluster))
  const lost = journal.filter(({ type, id }) => type === 'ok' && !survivors.has(id))
  console.log(`${survivors.size} commits survived; failovers lost ${lost.length} acknowledged commits`)
  let isValid = true
  for (const group of GROUPS) {
    const deliveries = (await readHandled(places, group)).map(
      (value): HistoryEvent => ({ process: group.name, type: 'ok', f: 'deliver', value }),
    )
    const events = [...publishes(journal, survivors, group), ...deliveries]
    const file = join(folder, `${group.name}.jsonl`)
    writeFileSync(file, events.map((event) => `${JSON.stringify(event)}\n`).join(''))
    const result = checkDelivery(events)
    console.log(`${group.name}: ${describeVerdict(result)}`)
    isValid &&= result.verdict === 'valid'
  }
  return isValid
}

export async function readSent(url: string): Promise<string[]> {
  return (await query<{ id: string }>(url, 'select id from sent')).map(({ id }) => id)
}

export async function readHandled(places: Places, { name, store }: Group): Promise<string[]> {
  const text = `select id from handled where group_name = '${name}' order by position`
  if (store === 'cluster') return (await query<{ id: string }>(places.cluster, text)).map(({ id }) => id)
  const file = openSqlite(places.file)
  try {
    file.exec('pragma busy_timeout = 10000')
    return (file.prepare(text).all() as { id: string }[]).map(({ id }) => id)
  } finally {
    file.close()
  }
}

/**
 * Yields the publish events for one consumer group. A message whose commit survived all failovers must be
 * handled exactly once. If the publisher received no reply, the publish is recorded as completed at the end
 * of the history. The checker then does not require any other message to arrive after it.
 *
 * If a failover lost the commit, the message may already have been delivered outside the PostgreSQL cluster.
 * Such a message must not have an effect inside the cluster.
 */
function* publishes(
  journal: readonly JournalLine[],
  survivors: ReadonlySet<string>,
  group: Group,
): Generator<HistoryEvent> {
  const unanswered = new Map<string, HistoryEvent>()
  for (const { type, id, key } of journal) {
    const event = { process: id, type, f: 'publish', value: id, key }
    if (survivors.has(id)) {
      yield event
      if (type === 'invoke') unanswered.set(id, { ...event, type: 'ok' })
      else unanswered.delete(id)
    } else if (type === 'invoke') {
      yield event
      yield { ...event, type: group.store === 'cluster' ? 'fail' : 'info' }
    }
  }
  yield* unanswered.values()
}
