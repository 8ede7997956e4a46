import { errorText } from '../../core/errors/error-text.ts'
import { type HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import type { Store } from '../../store/store.ts'
import type { DeliveryOverview, Overview, Warning } from '../model.ts'
import { type BoundedReader, type Context, exactReader, type ReadPart } from '../paging/reader.ts'
import { readDatabase } from './database.ts'
import { readBacklogs, readFigures } from './figures.ts'
import { listLocks } from './locks.ts'
import { countConflictsSince } from './replicas.ts'
import { type PreparedStatus, readPrepared, readTransactions, type TwoPhaseStatus } from './two-phase.ts'
import { FINDERS, findOldTwoPhase } from './unattended.ts'
import { readUses, usesOrAll } from './uses.ts'
import { countFailing } from './work-counts.ts'
import { withoutRunner } from './work-list.ts'

const DAY_MS = 86_400_000

/**
 * Reads the overview in one transaction, so that its sections can share identical queries. If some tables
 * cannot be read, the overview includes a warning about them.
 */
export async function readOverview(context: Context): Promise<Overview> {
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
  // Read the locks of an external engine, such as Redis, before the transaction begins, because that engine
  // may respond slowly.
  const external = context.locks && (await listLocks(context).catch(unreadable('lock')))
  const readAll = async (read: ReadPart, store: Store) => ({
    ...(await readFigures(read)),
    failing: await read(countFailing, 'work'),
    conflicts: await read((reader) => countConflictsSince(reader, reader.nowMs - DAY_MS), 'replica'),
    held: context.locks ? external : await read((reader) => listLocks(inReader(context, reader)), 'lock'),
    unattended: await findUnattended(read),
    prepared: await readPrepared(store),
    database: await readDatabase(store),
  })
  const readTogether = async (reader: BoundedReader) => ({
    ...(await readAll(sharing(reader), reader.store)),
    uses: await readUses(reader.store),
    nowMs: reader.nowMs,
  })
  // The fallback after an error, which aborts the shared transaction: read each section of the overview in
  // its own transaction.
  const readApart = async () => ({
    ...(await readAll((one, part) => context.read(one).catch(unreadable(part)), context.store)),
    uses: await usesOrAll(context.read(({ store }) => readUses(store))),
    nowMs: (await exactReader(context.store)).nowMs,
  })
  const { logs, held, unattended, prepared, uses, ...figures } =
    (await context.read(readTogether).catch(throwIfFatal)) ?? (await readApart())
  return {
    ...figures,
    ...uses,
    locks: held?.locks?.slice(0, 5) ?? null,
    locksNote: held?.note ?? null,
    twoPhase: logs && {
      open: logs.reduce((sum, { open }) => sum + open, 0),
      prepared: prepared.count,
      oldestAgeMs: Math.max(prepared.oldestAgeMs, ...logs.map(({ oldestAgeMs }) => oldestAgeMs)),
    },
    usesTwoPhase: uses.usesTwoPhase || prepared.count > 0,
    usesLocks: uses.usesLocks || context.locks !== undefined,
    warnings: [...(await warnOfTwoPhase(context, logs ?? [], prepared)), ...warnings, ...unattended],
  }
}

/** Asks the participants only if there is a warning, because a slow one would delay every overview. */
async function warnOfTwoPhase(
  context: Context,
  logs: readonly TwoPhaseStatus[],
  prepared: PreparedStatus,
): Promise<Warning[]> {
  const local = findOldTwoPhase(logs, prepared)
  if (local.length === 0 || context.participants === undefined) return local
  const all = await readTransactions(context).catch(throwIfFatal)
  if (!all || all.unreachable.length > 0) return local
  const holdingLocks = all.transactions.filter(({ preparedAt }) => preparedAt.length > 0).length
  return findOldTwoPhase(logs, prepared, Math.max(holdingLocks, prepared.count))
}

/**
 * Makes all groups of a count share a single row limit. This keeps the overview cheap, which matters because
 * every open studio page polls it.
 */
function sharing(given: BoundedReader): ReadPart {
  const reader = { ...given, maxTotalCount: given.maxCount }
  return (work) => work(reader)
}

function inReader(context: Context, reader: BoundedReader): Context {
  return { ...context, read: (work) => work(reader) }
}

function throwIfFatal(error: unknown): asserts error is HoldfastError {
  if (!isHoldfastError(error) || error.code === 'STORE_UNAVAILABLE') throw error
}

async function findUnattended(read: ReadPart): Promise<Warning[]> {
  const found: Warning[] = []
  const unreadable = new Set<string>()
  for (const [part, find] of [['work', withoutRunner] as const, ...FINDERS]) {
    const warnings = unreadable.has(part) ? null : await read<Warning[]>(find, part)
    if (warnings === null) unreadable.add(part)
    else found.push(...warnings)
  }
  return found
}

export async function readDelivery(store: Store, read: ReadPart): Promise<DeliveryOverview> {
  return { ...(await readBacklogs(read)), nowMs: (await exactReader(store)).nowMs }
}
