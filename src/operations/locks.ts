import { readLeases } from '../lease/renew.ts'
import { type LockEngine, type LockEntryInfo, type LockInfo, storeLocks } from '../lock/index.ts'
import { sql } from '../store/index.ts'
import type { HeldLockView, LockFilter, LocksAndLeases } from './model.ts'
import { COUNT_MAX, type Context } from './reader.ts'

const LOCKS_MAX = 1_000

export async function readLocksAndLeases(context: Context): Promise<LocksAndLeases> {
  const locks = await listLocks(context)
  const leases = await context.read('lease', ({ store, nowMs }) =>
    store.transaction((tx) => readLeases(tx, sql`until_ms > ${nowMs}`, LOCKS_MAX + 1)),
  )
  return {
    locks: locks?.slice(0, LOCKS_MAX) ?? null,
    leases:
      leases?.slice(0, LOCKS_MAX).map(({ scope, name, owner, epoch, left_ms }) => ({
        scope,
        name,
        owner,
        epoch: String(epoch),
        leftMs: Math.max(0, Number(left_ms)),
      })) ?? null,
    hasMore: Math.max(locks?.length ?? 0, leases?.length ?? 0) > LOCKS_MAX,
  }
}

/**
 * Returns the held locks, longest held first. If the list has more than `LOCKS_MAX` entries, it might be
 * incomplete.
 */
export async function listLocks(context: Context): Promise<HeldLockView[] | null> {
  const ageOf = ({ holders }: LockInfo) => Math.max(...holders.map(({ ageMs }) => ageMs ?? 0))
  const locks = await inLocks(context, (engine) => engine.list({ limit: LOCKS_MAX + 1 }))
  return locks?.sort((a, b) => ageOf(b) - ageOf(a)).map(toLockView) ?? null
}

export async function showLock(context: Context, name: string): Promise<HeldLockView | null> {
  const info = name.length > 200 ? null : await inLocks(context, (engine) => engine.show(name))
  return info ? toLockView(info) : null
}

/** Returns the locks whose holders match the filter. Holders that do not match are omitted. */
export async function selectHolders(context: Context, { name, holder, search = '' }: LockFilter) {
  const held =
    (await inLocks(context, async (engine) =>
      name === undefined ? engine.list({ limit: COUNT_MAX }) : [(await engine.show(name)) ?? []].flat(),
    )) ?? []
  const locks = held.map((lock) => ({
    name: lock.name,
    holders: lock.holders
      .map((entry) => entry.holder)
      .filter((one) => one === (holder ?? one) && (lock.name.includes(search) || one.includes(search))),
  }))
  return {
    locks: locks.filter(({ holders }) => holders.length > 0),
    note: held.length < COUNT_MAX ? null : `Searched only ${COUNT_MAX.toLocaleString('en')} held locks.`,
  }
}

/** Converts the fencing tokens to strings, because they can be too large for a JSON number. */
export function toLockView({ name, holders, waiters }: LockInfo): HeldLockView {
  const entry = (one: LockEntryInfo) => ({ ...one, token: `${one.token}` })
  return { name, holders: holders.map(entry), waiters: waiters.map(entry) }
}

function inLocks<T>(
  { locks, read }: Context,
  work: (engine: Pick<LockEngine, 'list' | 'show'>) => Promise<T>,
): Promise<T | null> {
  return locks === undefined ? read('lock', ({ store }) => work(storeLocks(store))) : work(locks)
}
