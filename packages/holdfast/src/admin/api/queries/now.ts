import { isHoldfastError } from '../../../core/errors/errors.ts'
import { readGroupStats } from '../../../messaging/queue/stats.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { DeliveryOverview, Now, Warning } from '../model.ts'
import { ANY_PART, type BoundedReader, type Context, exactReader } from '../paging/reader.ts'
import { findOldSnapshot, listBlockers, readDatabase } from './database.ts'
import { findDelayedByDeploys } from './delayed-by-deploys.ts'
import { readOutboxes, readParkedGroups } from './delivery.ts'
import { readGaveUp } from './gave-up.ts'
import { listLocks } from './locks.ts'
import { countConflictsSince } from './replicas.ts'
import { groupSagas, UNFINISHED, withoutRunner } from './sagas.ts'
import { readPrepared, readTwoPhase } from './two-phase.ts'
import {
  findOldTwoPhase,
  findUnattendedParked,
  findUnattendedRetries,
  findUnconsumed,
  findUnmatchedTopics,
  findUnrelayed,
} from './unattended.ts'
import { readWorkers } from './workers.ts'

const DAY_MS = 86_400_000

const FINDERS: Readonly<Record<string, readonly ((reader: BoundedReader) => Promise<Warning[]>)[]>> = {
  outbox: [findUnrelayed, findOldSnapshot],
  queue: [findUnconsumed, findUnmatchedTopics],
  inbox: [findUnattendedParked],
  'dead-letter': [findUnattendedRetries],
  saga: [withoutRunner, findDelayedByDeploys],
}

/**
 * Reads the overview. The queries run one after another, so that they need only one connection. If some
 * tables cannot be read, the overview includes a warning about them.
 */
export async function readNow(context: Context): Promise<Now> {
  const warnings: Warning[] = []
  const unreadable = (subject: string) => (error: unknown) => {
    if (!isHoldfastError(error) || error.code === 'STORE_UNAVAILABLE') throw error
    if (warnings.some((warning) => warning.kind === 'unreadable' && warning.subject === subject)) return null
    warnings.push({
      kind: 'unreadable',
      level: 'warning',
      subject,
      found: `could not read the status of "${subject}": ${error.message}`,
      advice: 'run "holdfast doctor"',
    })
    return null
  }
  const searched = new Set<string>()
  const hasLeases = await context.read('lease', async () => true)
  const read: Context['read'] = (part, work) =>
    context
      .read(part, async (reader) => {
        if (hasLeases && !searched.has(part))
          for (const find of FINDERS[part] ?? []) warnings.push(...(await find(reader)))
        searched.add(part)
        return work(reader)
      })
      .catch(unreadable(part))
  const logs = await read('two-phase', ({ store }) => readTwoPhase(store))
  const prepared = await readPrepared(context.store)
  warnings.push(...findOldTwoPhase(logs ?? [], prepared))
  const held = await listLocks(context).catch(unreadable('lock'))
  return {
    ...(await readDelivery({ ...context, read })),
    database: await readDatabase(context.store),
    blockers: (await read(ANY_PART, listBlockers)) ?? [],
    paused: (await read('lease', readWorkers))?.filter(({ pausedBy }) => pausedBy !== null) ?? [],
    sagas: await read('saga', (reader) => groupSagas(reader, UNFINISHED)),
    gaveUp: await readGaveUp({ read }),
    locks: held?.locks?.slice(0, 5) ?? null,
    locksNote: held?.note ?? null,
    twoPhase: logs && {
      open: logs.reduce((sum, { open }) => sum + open, 0),
      prepared: prepared.count,
      oldestAgeMs: Math.max(prepared.oldestAgeMs, ...logs.map(({ oldestAgeMs }) => oldestAgeMs)),
    },
    usesTwoPhase:
      prepared.count > 0 ||
      (await read('two-phase', hasRows('two_phase_log', 'two_phase_receipt', 'two_phase_pruned'))) === true,
    usesReplicas: (await read('replica', hasRows('replica_member', 'replica_record'))) === true,
    conflicts: await read('replica', (reader) => countConflictsSince(reader, reader.nowMs - DAY_MS)),
    warnings,
  }
}

function hasRows(...tables: string[]) {
  return async ({ store }: BoundedReader): Promise<boolean> => {
    for (const name of tables)
      if ((await store.read(sql`select 1 from ${store.table(name)} limit 1`)).length > 0) return true
    return false
  }
}

export async function readDelivery({ store, read }: Context): Promise<DeliveryOverview> {
  return {
    outboxes: await read('outbox', readOutboxes),
    queueGroups: await read('queue', (reader) => readGroupStats(reader.store)),
    parked: await read('inbox', readParkedGroups),
    nowMs: (await exactReader(store)).nowMs,
  }
}
