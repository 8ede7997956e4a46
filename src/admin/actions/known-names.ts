import { HoldfastError } from '../../core/errors/errors.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { ActionRequest } from '../model.ts'

/** The columns in which each kind of name can occur. Small tables come first. */
const PLACES = {
  consumer: ['consumer.name'],
  'kind of work': ['work_runner.name', 'work.name'],
  'consumer or kind of work': ['consumer.name', 'work_runner.name'],
  schedule: ['work_schedule.name'],
  topic: [
    'consumer.topic',
    'queue_topic.topic',
    'dead_letter.topic',
    'queue_message.topic',
    'outbox_parked.topic',
  ],
}

/** The meaning of `filter.name` in each family of actions. */
const NAMED: Readonly<Record<string, keyof typeof PLACES>> = {
  consumers: 'consumer',
  work: 'kind of work',
  sagas: 'kind of work',
  workers: 'consumer or kind of work',
  schedules: 'schedule',
}

/**
 * Distinguishes a misspelled name from a valid one that has no matching items. Call it if an action has matched nothing.
 * @throws NAME_UNKNOWN
 */
export async function requireKnownNames(store: Store, { action, filter }: ActionRequest): Promise<void> {
  const { ids, name, topic } = filter as { ids?: unknown; name?: string; topic?: string }
  if (ids !== undefined) return // the caller reports each id that has not matched
  const kind = NAMED[action.split('.')[0] as string]
  if (name !== undefined && kind !== undefined) await requireKnown(store, kind, name)
  // An erasure accepts an unknown topic, because operators run it against every database, and most databases
  // have only some of the topics.
  if (topic !== undefined && action !== 'data.erase') await requireKnown(store, 'topic', topic)
}

async function requireKnown(store: Store, kind: keyof typeof PLACES, name: string): Promise<void> {
  for (const place of PLACES[kind]) {
    const [table, column] = place.split('.') as [string, string]
    const rows = await store.read(
      sql`select 1 from ${store.table(table)} where ${sql.ident(column)} = ${name} limit 1`,
    )
    if (rows.length > 0) return
  }
  throw new HoldfastError('NAME_UNKNOWN', { kind, name })
}
