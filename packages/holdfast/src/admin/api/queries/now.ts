import { errorText } from '../../../core/errors/error-text.ts'
import { type HoldfastError, isHoldfastError } from '../../../core/errors/errors.ts'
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
import { usesSagas } from './work-types.ts'
import { readWorkers } from './workers.ts'

const DAY_MS = 86_400_000

/**
 * Reads the overview. The figures and the warnings are read side by side, each on one connection. If some
 * tables cannot be read, the overview includes a warning about them.
 */
export async function readNow(context: Context): Promise<Now> {
  const warnings: Warning[] = []
  const unreadable = (subject: string) => (error: unknown) => {
    throwIfFatal(error)
    if (warnings.some((warning) => warning.kind === 'unreadable' && warning.subject === subject)) return null
    warnings.push({
      kind: 'unreadable',
      level: 'warning',
      subject,
      found: `could not read the status of "${subject}": ${errorText(error)}`,
      advice: 'run "holdfast doctor"',
    })
    return null
  }
  // In one transaction, the parts share their counts. An error ends it, so each part then gets its own.
  const inParts = async <T>(work: (read: ReadPart) => Promise<T>): Promise<T> =>
    (await context.read((reader) => work(sharing(reader))).catch(throwIfFatal)) ??
    work((one, part) => context.read(one).catch(unreadable(part)))
  const [{ logs, hasTwoPhaseRows, ...figures }, unattended] = await Promise.all([
    inParts(readFigures),
    inParts(findUnattended),
  ])
  const prepared = await readPrepared(context.store)
  const held = await listLocks(context).catch(unreadable('lock'))
  return {
    ...figures,
    database: await readDatabase(context.store),
    locks: held?.locks?.slice(0, 5) ?? null,
    locksNote: held?.note ?? null,
    twoPhase: logs && {
      open: logs.reduce((sum, { open }) => sum + open, 0),
      prepared: prepared.count,
      oldestAgeMs: Math.max(prepared.oldestAgeMs, ...logs.map(({ oldestAgeMs }) => oldestAgeMs)),
    },
    usesTwoPhase: prepared.count > 0 || hasTwoPhaseRows === true,
    warnings: [...findOldTwoPhase(logs ?? [], prepared), ...warnings, ...unattended],
    nowMs: (await exactReader(context.store)).nowMs,
  }
}

/** Every open page polls the overview, so large groups share the rows of one count. */
function sharing(given: BoundedReader): ReadPart {
  const reader = { ...given, maxTotalCount: given.maxCount }
  return (work) => work(reader)
}

function throwIfFatal(error: unknown): asserts error is HoldfastError {
  if (!isHoldfastError(error) || error.code === 'STORE_UNAVAILABLE') throw error
}

async function findUnattended(read: ReadPart): Promise<Warning[]> {
  const found: Warning[] = []
  const unreadable = new Set<string>()
  for (const [part, find] of [['saga', withoutRunner] as const, ...FINDERS]) {
    const warnings = unreadable.has(part) ? null : await read<Warning[]>(find, part)
    if (warnings === null) unreadable.add(part)
    else found.push(...warnings)
  }
  return found
}

async function readFigures(read: ReadPart) {
  return {
    logs: await read(({ store }) => readTwoPhase(store), 'two-phase'),
    ...(await readBacklogs(read)),
    blockers: (await read(listBlockers, 'sessions')) ?? [],
    paused: (await read(readWorkers, 'lease'))?.filter(({ pausedBy }) => pausedBy !== null) ?? [],
    failing: await read(countFailing, 'saga'),
    usesSagas: (await read(usesSagas, 'saga')) === true,
    lags: await readLags(read),
    gaveUp: await readGaveUp(read),
    hasTwoPhaseRows: await read(
      hasRows('two_phase_log', 'two_phase_receipt', 'two_phase_pruned'),
      'two-phase',
    ),
    usesReplicas: (await read(hasRows('replica_member', 'replica_record'), 'replica')) === true,
    conflicts: await read((reader) => countConflictsSince(reader, reader.nowMs - DAY_MS), 'replica'),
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
  return { ...(await readBacklogs(read)), nowMs: (await exactReader(store)).nowMs }
}

async function readBacklogs(read: ReadPart): Promise<Omit<DeliveryOverview, 'nowMs'>> {
  return {
    outboxes: await read(readOutboxes, 'outbox'),
    queueGroups: await read((reader) => readGroupStats(reader.store), 'queue'),
    parked: await read(readParkedGroups, 'inbox'),
  }
}
