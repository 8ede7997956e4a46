import type { LockEntryInfo, LockInfo } from '../../concurrency/lock/engine.ts'
import { readHeldLocks, storeLocks } from '../../concurrency/lock/store/store-engine.ts'
import { leaseEnd } from '../../primitives/lease/heartbeat.ts'
import { PAUSED } from '../../primitives/lease/pause.ts'
import { readLeases } from '../../primitives/lease/renew.ts'
import { sql } from '../../store/sql/sql.ts'
import { matchesSearch } from '../model/text.ts'
import type { HeldLockView, LockFilter, LocksAndLeases } from '../model.ts'
import { COUNT_MAX, type Context } from '../paging/reader.ts'

const LOCKS_MAX = 1_000

interface LockList<Lock> {
  readonly locks: Lock[] | null
  readonly note: string | null
}

export async function readLocksAndLeases(context: Context, name?: string): Promise<LocksAndLeases> {
  const { locks, note } = await listLocks(context, name)
  const leases = await context.read(({ store, nowMs }) =>
    store.transaction((tx) =>
      readLeases(tx, sql`${leaseEnd(store)} > ${nowMs} and scope <> ${PAUSED}`, LOCKS_MAX + 1),
    ),
  )
  return {
    locks,
    locksNote: note,
    leases:
      leases?.slice(0, LOCKS_MAX).map(({ scope, name, owner, epoch, left_ms }) => ({
        scope,
        name,
        owner,
        epoch: String(epoch),
        leftMs: Math.max(0, Number(left_ms)),
      })) ?? null,
    hasMoreLeases: (leases?.length ?? 0) > LOCKS_MAX,
  }
}

/**
 * Lists the held locks, longest held first. If the list might be incomplete, the result has a note. Pass
 * `name` to make sure that a particular held lock is included.
 */
export async function listLocks(
  context: Context,
  name = '',
  limit = LOCKS_MAX,
): Promise<LockList<HeldLockView>> {
  const found = await (context.locks?.list({ limit: limit + 1 }) ??
    context.read(({ store }) => readHeldLocks(store, limit + 1)))
  if (found === null) return { locks: null, note: null }
  const others = found.slice(0, limit).filter((lock) => lock.name !== name)
  const ageOf = ({ holders }: LockInfo) => Math.max(...holders.map(({ ageMs }) => ageMs ?? 0))
  return {
    locks: [...(await readNamed(context, name)), ...others]
      .sort((a, b) => ageOf(b) - ageOf(a))
      .map(toLockView),
    note: found.length > limit ? `Searched only ${limit.toLocaleString('en')} held locks.` : null,
  }
}

/** Returns the matching lock holders, grouped by lock. */
export async function selectHolders(context: Context, { name, holder, search = '', match }: LockFilter) {
  const { locks: held, note } =
    name === undefined
      ? await listLocks(context, search, COUNT_MAX)
      : { locks: await readNamed(context, name), note: null }
  const isExact = search !== '' && match === 'exact'
  const matches = (...names: string[]) => (isExact ? names.includes(search) : matchesSearch(search, ...names))
  const locks = (held ?? []).map((lock) => ({
    name: lock.name,
    holders: lock.holders
      .map((entry) => entry.holder)
      .filter((one) => one === (holder ?? one) && matches(lock.name, one)),
  }))
  return {
    locks: locks.filter(({ holders }) => holders.length > 0),
    note,
  }
}

/** Converts the fencing tokens to strings, because they can be too large for a JSON number. */
export function toLockView({ name, holders, waiters }: LockInfo): HeldLockView {
  const entry = (one: LockEntryInfo) => ({ ...one, token: `${one.token}` })
  return { name, holders: holders.map(entry), waiters: waiters.map(entry) }
}

async function readNamed({ locks, read }: Context, name: string): Promise<LockInfo[]> {
  if (name === '' || name.length > 200) return []
  const info = await (locks?.show(name) ?? read(({ store }) => storeLocks(store).show(name)))
  return info ? [info] : []
}
