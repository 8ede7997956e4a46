import { printAge } from '../../core/text/print-age.ts'
import { matchingConflicts, showConflict } from '../../replication/replica/conflicts.ts'
import { readIsolatedMs, readMembership } from '../../replication/replica/members.ts'
import { readStaleness } from '../../replication/replica/status.ts'
import { sql } from '../../store/sql/sql.ts'
import type {
  ConflictDetails,
  ConflictSelection,
  ConflictSummary,
  Count,
  Page,
  ReplicaView,
  Warning,
} from '../model.ts'
import { toContent, toErrorView } from '../paging/content.ts'
import { type BoundedReader, countRows } from '../paging/reader.ts'
import type { PageRequest, PositionedRow } from '../paging/scan.ts'
import { readPage } from '../paging/search.ts'

export async function readReplica(reader: BoundedReader): Promise<ReplicaView | null> {
  const { store } = reader
  const known = await readMembership(store)
  if (known === undefined) return null
  return {
    replica: known.id,
    ...(await readStaleness(store, known)),
    records: await countRows(reader, sql`select 1 from ${store.table('replica_record')} where dead = 0`),
    conflicts: await countConflictsSince(reader, 0),
  }
}

/**
 * Warns if this replica has stopped exchanging records directly with its peers, or has never begun. It needs
 * these exchanges even if changes also travel through a broker.
 */
export async function findIsolatedReplica({ store }: BoundedReader): Promise<Warning[]> {
  const known = await readMembership(store)
  const isolatedMs = known && (await readIsolatedMs(store, known))
  if (known === undefined || isolatedMs === undefined) return []
  return [
    {
      kind: 'replica',
      level: 'warning',
      subject: `replica "${known.id}"`,
      found: `the replica "${known.id}" has not caught up with any member for ${printAge(isolatedMs)}, so it may lack records`,
      advice: 'check the peers option of all members, and their logs; a broker alone is not enough',
    },
  ]
}

export function countConflictsSince(reader: BoundedReader, sinceMs: number): Promise<Count> {
  return countRows(
    reader,
    sql`select 1 from ${reader.store.table('replica_conflict')} where at_ms >= ${sinceMs}`,
  )
}

export async function pageConflicts(
  reader: BoundedReader,
  filter: ConflictSelection,
  request: PageRequest,
): Promise<Page<ConflictSummary>> {
  const scan = {
    from: reader.store.table('replica_conflict'),
    time: 'at_ms',
    ranges: [matchingConflicts(filter)],
  }
  // The JSON in the column `decision` can be large. Read only its start, which contains the field `kind`.
  const page = await readPage<
    PositionedRow & Record<'collection' | 'record_key' | 'policy' | 'head', string>
  >(reader, scan, sql`collection, record_key, policy, substr(decision, 1, 20) as head`, request)
  const items = page.items.map((row) => ({
    id: row.id,
    collection: row.collection,
    key: row.record_key,
    policy: row.policy,
    atMs: Number(row.at_ms),
    decision: row.head.split('"')[3] as ConflictSummary['decision'],
  }))
  return { ...page, items }
}

export async function readConflict(reader: BoundedReader, id: string): Promise<ConflictDetails | null> {
  const conflict = await showConflict(reader.store, id)
  if (conflict === undefined) return null
  const { collection, key, policy, atMs, sides, decision } = conflict
  const content = (value: unknown) =>
    toContent(reader, JSON.stringify(value ?? null), { kind: 'conflict', name: collection })
  const values =
    decision.kind === 'value' ? [decision.value] : decision.kind === 'siblings' ? decision.values : []
  return {
    id,
    collection,
    key,
    policy,
    atMs,
    decision: decision.kind,
    sides: sides.map(({ replica, at, deleted, value }) => ({
      replica,
      at,
      value: deleted ? null : content(value),
    })),
    values: values.map(content),
    error:
      decision.kind === 'failed' ? toErrorView(reader, JSON.stringify(decision.error), collection) : null,
  }
}
