import { isHoldfastError } from '../../../core/errors/errors.ts'
import { readGroupStats } from '../../../messaging/queue/stats.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import type { DeliveryOverview, Now, Warning } from '../model.ts'
import { type BoundedReader, type Context, exactReader, type ReadPart } from '../paging/reader.ts'
import { listBlockers, readDatabase } from './database.ts'
import { readOutboxes, readParkedGroups } from './delivery.ts'
import { readGaveUp } from './gave-up.ts'
import { readLags } from './lag.ts'
import { listLocks } from './locks.ts'
import { countConflictsSince } from './replicas.ts'
import { countFailing } from './saga-counts.ts'
import { withoutRunner } from './sagas.ts'
import { readPrepared, readTwoPhase } from './two-phase.ts'
import { FINDERS, findOldTwoPhase } from './unattended.ts'
import { readWorkers } from './workers.ts'

const DAY_MS = 86_400_000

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
  const finders = [['saga', withoutRunner] as const, ...FINDERS]
  const read: ReadPart = (work, part) =>
    context
      .read(async (reader) => {
        for (const [of, find] of finders)
          if (of === part && !searched.has(part)) warnings.push(...(await find(reader)))
        searched.add(part)
        return work(reader)
      })
      .catch(unreadable(part))
  const logs = await read(({ store }) => readTwoPhase(store), 'two-phase')
  const prepared = await readPrepared(context.store)
  warnings.push(...findOldTwoPhase(logs ?? [], prepared))
  const held = await listLocks(context).catch(unreadable('lock'))
  return {
    ...(await readDelivery(context.store, read)),
    database: await readDatabase(context.store),
    blockers: (await read(listBlockers, 'sessions')) ?? [],
    paused: (await read(readWorkers, 'lease'))?.filter(({ pausedBy }) => pausedBy !== null) ?? [],
    failing: await read(countFailing, 'saga'),
    lags: await readLags(read),
    gaveUp: await readGaveUp(read),
    locks: held?.locks?.slice(0, 5) ?? null,
    locksNote: held?.note ?? null,
    twoPhase: logs && {
      open: logs.reduce((sum, { open }) => sum + open, 0),
      prepared: prepared.count,
      oldestAgeMs: Math.max(prepared.oldestAgeMs, ...logs.map(({ oldestAgeMs }) => oldestAgeMs)),
    },
    usesTwoPhase:
      prepared.count > 0 ||
      (await read(hasRows('two_phase_log', 'two_phase_receipt', 'two_phase_pruned'), 'two-phase')) === true,
    usesReplicas: (await read(hasRows('replica_member', 'replica_record'), 'replica')) === true,
    conflicts: await read((reader) => countConflictsSince(reader, reader.nowMs - DAY_MS), 'replica'),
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

export async function readDelivery(store: Store, read: ReadPart): Promise<DeliveryOverview> {
  return {
    outboxes: await read(readOutboxes, 'outbox'),
    queueGroups: await read((reader) => readGroupStats(reader.store), 'queue'),
    parked: await read(readParkedGroups, 'inbox'),
    nowMs: (await exactReader(store)).nowMs,
  }
}
