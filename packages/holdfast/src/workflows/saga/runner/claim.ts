/** Loads the due sagas that the scheduler picks. No other row is written. */
import { createHash } from 'node:crypto'
import { failpoint } from '../../../core/diagnostics/failpoint.ts'
import type { HeldLease } from '../../../primitives/lease/held-lease.ts'
import { sql } from '../../../store/sql/sql.ts'
import type { Store, Transaction } from '../../../store/store.ts'
import type { AnySaga } from '../definition.ts'
import { readCalls } from '../journal/call-statements.ts'
import { ownedLeases } from '../journal/owned-leases.ts'
import { type CallRow, partitionsOf, type SagaRow, sagaOfPartition } from '../journal/rows.ts'
import { SAGA_COLUMNS, type StoredSaga, toSagaRow } from '../journal/saga-columns.ts'
import { readSignals, type Signal } from '../journal/signals.ts'
import { readHeads, readHeadsOfKeys, readUsage } from './candidates.ts'
import { countBegun } from './rates.ts'
import { type Candidate, type Capacity, crashesRefused, freeSlots, schedule, type Usage } from './schedule.ts'

export interface ClaimedSaga {
  readonly row: SagaRow
  readonly calls: readonly CallRow[]
  readonly signals: readonly Signal[]
}

interface ClaimOptions extends Omit<Capacity, 'partitions'> {
  /** The leases of the partitions that have due sagas. */
  readonly held: readonly HeldLease[]
  readonly floorMs?: number
  /** See `readUsage`. */
  readonly usageFloors?: Map<string, number> | undefined
  readonly known: ReadonlyMap<string, AnySaga>
}

/** Loads due sagas, the most urgent first. */
export function claim(store: Store, options: ClaimOptions): Promise<ClaimedSaga[]> {
  return store.transaction(
    async (tx) => {
      // The planner greatly overestimates the reads in candidates.ts, and would compile them at each claim.
      if (store.dialect.disableJit !== undefined) await tx.query(store.dialect.disableJit)
      const { picked, rows } = await pickUnlocked(tx, options)
      if (rows.length === 0) return []
      const ids = new Set(rows.map(({ id }) => id))
      const begun = picked.filter(({ id, hasBegun, isCancelled }) => ids.has(id) && !hasBegun && !isCancelled)
      for (const name of new Set(begun.map((saga) => saga.name))) {
        const { rate } = (options.known.get(name) as AnySaga).options
        const keys = begun.filter((saga) => saga.name === name).map(({ key }) => key)
        if (rate !== undefined) await countBegun(tx, name, rate, keys)
      }
      const incarnations = rows.map((row) => row.incarnation)
      const calls = await readCalls(tx, incarnations)
      const signals = await readSignals(tx, incarnations)
      return rows.map((row) => ({
        row,
        calls: calls.get(row.incarnation) ?? [],
        signals: signals.get(row.incarnation) ?? [],
      }))
    },
    { isolation: 'read-committed', urgent: true },
  )
}

const PICKS_MAX = 20

/** Picks again if the application has locked all picked sagas, so that they do not hide those behind them. */
async function pickUnlocked(tx: Transaction, options: ClaimOptions) {
  const locked: string[] = []
  for (let picks = 1; ; picks++) {
    const picked = await pick(tx, options, locked)
    if (picked.length === 0) return { picked, rows: [] }
    await failpoint('saga.picked')
    const rows = await markHeld(tx, picked, options)
    if (rows.length > 0 || picks === PICKS_MAX) return { picked, rows }
    locked.push(...picked.map(({ id }) => id))
  }
}

async function pick(
  tx: Transaction,
  options: ClaimOptions,
  locked: readonly string[],
): Promise<readonly Candidate[]> {
  const { held, known, suspects, floorMs } = options
  const room = Math.max(1, options.shares.free) // the run of a schedule needs no free slot
  const capacity = { ...options, partitions: new Set(held.map(({ name }) => name)) }
  const hasDebounce = [...known.values()].some((saga) => saga.options.debounce !== undefined)
  const search = { room, crashesRefused: crashesRefused(suspects), hasDebounce, locked, floorMs }
  const definitionOf = (partition: string) => known.get(sagaOfPartition(partition)) as AnySaga
  const unlimited = [...capacity.partitions].filter((partition) => !definitionOf(partition).isLimited)
  const limited = [...new Set([...capacity.partitions].map(definitionOf))].filter((saga) => saga.isLimited)
  const candidates = new Map<string, Candidate>()
  const add = (found: readonly Candidate[]): void => {
    for (const saga of found) candidates.set(saga.id, saga)
  }
  if (unlimited.length > 0) add(await readHeads(tx, unlimited, search))
  await lockLimits(tx, limited)
  const usages = new Map<string, Usage>()
  for (const saga of limited) {
    const usage = await readUsage(tx, saga, options.usageFloors)
    usages.set(saga.name, usage)
    // Read the heads even if no slot is free, because cancelled sagas need none.
    const head = { ...search, room: Math.max(1, Math.min(room, freeSlots(usage))) }
    add(await readHeads(tx, partitionsOf(saga.name), head, saga))
  }
  const { picked, blockedByKey } = schedule([...candidates.values()], usages, capacity)
  if (blockedByKey.size === 0) return picked
  for (const name of blockedByKey)
    add(await readHeadsOfKeys(tx, known.get(name) as AnySaga, usages.get(name) as Usage, search))
  return schedule([...candidates.values()], usages, capacity).picked
}

/** Keeps two runners from taking the last slot. An advisory lock costs no write if nothing is picked. */
async function lockLimits(tx: Transaction, sagas: readonly AnySaga[]): Promise<void> {
  const { lockIds } = tx.store.dialect
  if (lockIds === undefined || sagas.length === 0) return
  const idOf = ({ name }: AnySaga): bigint =>
    createHash('sha256').update(`holdfast saga\n${name}`).digest().readBigInt64BE()
  await tx.query(lockIds(sagas.map(idOf)))
}

/**
 * Marks the sagas as held, and returns them in the given order. Skips locked rows, and sagas that a debounced
 * start has postponed or `passOn` has moved since they were picked. Locks the leases FOR KEY SHARE, so that another runner cannot
 * take over a partition during the load.
 */
async function markHeld(
  tx: Transaction,
  picked: readonly Candidate[],
  { held, known }: ClaimOptions,
): Promise<SagaRow[]> {
  const { dialect, table } = tx.store
  const leases = await tx.query<{ name: string; epoch: string | number | bigint }>(
    sql`select name, epoch from ${ownedLeases(tx.store, held)}${dialect.forKeyShare}`,
  )
  const epochs = new Map(held.map(({ name, epoch }) => [name, epoch]))
  const valid = new Set(
    leases.filter(({ name, epoch }) => epochs.get(name) === BigInt(epoch)).map(({ name }) => name),
  )
  const ids = picked.filter(({ partition }) => valid.has(partition)).map(({ id }) => id)
  const limited = [...known.values()].filter((saga) => saga.isLimited).map(({ name }) => name)
  // A deploy may have added or removed the limits since the start.
  // `coalesce` hides the partial indexes on `poll_at_ms`. They look empty to the planner, but hold the dead rows.
  const rows = await tx.query<StoredSaga>(
    sql`update ${table('saga')} as s set begun = 1, events = 0, held_at_ms = ${dialect.nowMs},
        held_epoch = (select epoch from ${table('lease')} as l where l.scope = 'saga/' || s.name and l.name = s.partition_name),
        flow_key = case when ${dialect.isOneOf(sql`s.name`, 'text', limited)} then coalesce(flow_key, '') end
      where id in (select id from ${table('saga')} where ${dialect.isOneOf(sql`id`, 'text', ids)} and coalesce(poll_at_ms <= ${dialect.nowMs}, false)
        and ${dialect.isOneOf(sql`(partition_name || '')`, 'text', [...valid])}
        ${dialect.forUpdate({ skipLocked: dialect.skipLocked })}) returning ${SAGA_COLUMNS}`,
  )
  const byId = new Map(rows.map((row) => [row.id, toSagaRow(row)]))
  return picked.flatMap(({ id, hasBegun }) =>
    byId.has(id) ? [{ ...(byId.get(id) as SagaRow), hasBegun }] : [],
  )
}
