/** A snapshot of the members and lease holders of a scope, read by one member (`me`) in one statement. */
export interface LeaseSnapshot {
  readonly me: string
  /** The live members, `me` included. */
  readonly members: readonly string[]
  /** The names of all leases to distribute. */
  readonly names: readonly string[]
  /** The holder of each unexpired lease. Names without an entry are free. */
  readonly holders: ReadonlyMap<string, string>
  /** The leases that this member (`me`) is already preparing to release. */
  readonly leaving: ReadonlySet<string>
}

export interface RebalancePlan {
  readonly acquire: readonly string[]
  readonly release: readonly string[]
  /** True if this member has too few leases, and must wait for another member to release one. */
  readonly waiting: boolean
}

/**
 * Decides which leases one member acquires and releases. The goal is that the members' lease counts differ by
 * at most one. Uses no clock and no I/O.
 *
 * There is no coordinator. Each member sorts the members and the free leases by name, so members with the
 * same snapshot compute the same plan. The plan assigns each free lease to one member, and moves a held lease
 * only if the balance requires it.
 *
 * Members with different snapshots may compete for a lease, but the store grants it to only one of them. They
 * may also release too many leases, which the next round corrects.
 */
export function planRebalance(view: LeaseSnapshot): RebalancePlan {
  const { me, members, names, holders, leaving } = view
  const order = [...new Set(members)].sort()
  const free = names.filter((name) => !holders.has(name)).sort()
  const mine = names.filter((name) => holders.get(name) === me && !leaving.has(name)).sort()
  const held = new Map(order.map((member) => [member, 0]))
  for (const name of names) {
    const holder = holders.get(name)
    if (holder === undefined || leaving.has(name)) continue
    const count = held.get(holder)
    if (count !== undefined) held.set(holder, count + 1)
  }
  const least = Math.floor(names.length / order.length)
  const most = Math.ceil(names.length / order.length)
  const count = (member: string): number => held.get(member) as number
  const add = (member: string, n: number): void => void held.set(member, count(member) + n)

  const acquire: string[] = []
  const assign = (member: string, wanted: number): void => {
    const given = free.splice(0, Math.max(0, wanted))
    add(member, given.length)
    if (member === me) acquire.push(...given)
  }
  for (const member of order) assign(member, least - count(member))
  for (const member of order) assign(member, most - count(member))

  // First, each member releases its leases above the maximum (`most`). If some members would still have too
  // few leases, members at the maximum release one more.
  const before = mine.length + acquire.length
  let short = order.reduce((sum, member) => sum + Math.max(0, least - count(member)), 0) - leaving.size
  for (const member of order) {
    const surplus = Math.max(0, count(member) - most)
    add(member, -surplus)
    short -= surplus
  }
  for (const member of order) {
    if (short <= 0 || count(member) !== most || most === least) continue
    add(member, -1)
    short -= 1
  }
  const surplus = before - count(me)
  return { acquire, release: mine.slice(mine.length - surplus), waiting: count(me) < least }
}
