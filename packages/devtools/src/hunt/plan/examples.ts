/**
 * Chooses the recorded calls with which a conflict, a possible race between statements, is searched. Pure.
 *
 * The *distance* of two calls is how far apart they are in the recording. Calls that are near each other probably use
 * the same test data. A *forked* call is one of a Python or Ruby test, which is repeated in a fork of that test.
 */
import { isDeepStrictEqual } from 'node:util'
import type { RecordedCall } from '../model.ts'
import { grouped, pathOf } from '../record/calls.ts'
import { userOf, withCredentialsOf } from '../record/credentials.ts'
import { moved, withTokensOf } from './move.ts'
import { needsIdFrom } from './new-ids.ts'
import { conflicts, type Use, usesOf } from './uses.ts'

/** Two calls to interleave. The search starts from the rows that were recorded before the first call. */
export type Example = readonly [RecordedCall, RecordedCall]

/**
 * The calls of one route that have the same SQL and status. Calls that cannot be repeated are included only if the
 * branch has no others.
 */
export type Branch = readonly [RecordedCall, ...RecordedCall[]]

/** Two branches can form many pairs of calls. Only this many, the nearest ones, are checked for a common row. */
const NEAREST = 50

export function branchesOf(calls: readonly RecordedCall[]): Branch[] {
  // A call with a 4xx status matters only if it writes, for example to count failed logins.
  const usable = calls.filter(
    (call) => call.status < 500 && usesOf(call).some((use) => use.writes || call.status < 400),
  )
  return [...grouped(usable, (call) => call.name + pathOf(call)).values()].map((all) => {
    const repeatable = all.filter(({ obstacles }) => obstacles.size === 0)
    return (repeatable.length > 0 ? repeatable : all) as unknown as Branch
  })
}

/** Returns the first and the last call of a branch. If one of them cannot be repeated, the other may still work. */
export function endsOf(branch: Branch): RecordedCall[] {
  return [...new Set([branch[0], branch.at(-1) as RecordedCall])]
}

/**
 * Pairs a call with itself: the last call of the test that uses this branch most often. That call is the closest to a
 * limit, such as the number of failed logins. Returns nothing if no test uses the branch twice.
 */
export function lastOfSeries(branch: Branch): Example[] {
  const [longest = []] = [...grouped(branch, ({ script }) => script).values()].sort(
    (a, b) => b.length - a.length,
  )
  return longest
    .slice(1)
    .slice(-1)
    .map((call) => [call, call])
}

/**
 * Simulates two users who send the same request. The second gets the credentials of the nearest request by another
 * user. Returns nothing for a forked call, because a fork sends the credentials of its own test.
 */
export function withOtherUser([call]: Branch, calls: readonly RecordedCall[]): Example[] {
  const user = userOf(call.request)
  if (call.request === undefined || call.image !== undefined || user === '') return []
  const [other] = calls
    .filter(
      (one) => one.script === call.script && one.status < 400 && ![user, ''].includes(userOf(one.request)),
    )
    .sort((a, b) => distance([a, call]) - distance([b, call]))
  if (other?.request === undefined) return []
  return [[call, { ...call, request: withCredentialsOf(call.request, other.request) }]]
}

/** Returns the nearest two calls of one test that use a common row. */
export function neighboursOf(ones: Branch, others: Branch): Example | undefined {
  const keysOf = (call: RecordedCall, writes: boolean) =>
    usesOf(call).flatMap((use) =>
      use.writes === writes ? [...use.keys].map((key) => `${call.script} ${use.table} ${key}`) : [],
    )
  const byKey = (some: Branch, writers: Branch): Example[] => {
    const written = grouped(
      writers.flatMap((call) => keysOf(call, true).map((key) => ({ call, key }))),
      ({ key }) => key,
    )
    return nearestPairs(some, (one) =>
      keysOf(one, false).flatMap((key) => written.get(key)?.map(({ call }) => call) ?? []),
    )
  }
  const nearest = pairsInOneTest(ones, others)
  if (nearest.length === 0) return undefined
  return nearest.find(sharesRow) ?? [...byKey(ones, others), ...byKey(others, ones)].find(sharesRow)
}

/**
 * Returns pairs of different calls from two branches that may use a common row, the most promising first: two calls of
 * one test, a request that is moved into the test of the other call (see `move.ts`), and calls of two tests.
 */
export function meetingsOf(ones: Branch, others: Branch, calls: readonly RecordedCall[]): Example[] {
  const isFixed = !isMovable(ones[0]) || !isMovable(others[0])
  // A job or an operation cannot be moved to another test, and its keys may not show the common row. So the nearest
  // pair in one test is tried anyway.
  const near =
    neighboursOf(ones, others) ?? (isFixed && ones !== others ? pairsInOneTest(ones, others)[0] : undefined)
  const far = nearestPairs(endsOf(ones), () => others).find(
    ([a, b]) => a.script !== b.script && (a.operation ?? b.operation) === undefined && sharesRow([a, b]),
  )
  const moves = isFixed
    ? []
    : [movedInto(ones, others, calls), ones === others ? [] : movedInto(others, ones, calls)]
  const first = moves.flatMap((all) => all.slice(0, 1))
  const second = moves.flatMap((all) => all.slice(1))
  return [...inBothOrders(near), ...first, ...inBothOrders(far), ...second]
}

function pairsInOneTest(ones: Branch, others: Branch): Example[] {
  const byScript = grouped(others, ({ script }) => script)
  return nearestPairs(ones, ({ script }) => byScript.get(script) ?? [])
}

function nearestPairs(
  some: readonly RecordedCall[],
  rivalsOf: (call: RecordedCall) => readonly RecordedCall[],
): Example[] {
  return some
    .flatMap((a) => rivalsOf(a).flatMap((b): Example[] => (a === b ? [] : [a.id < b.id ? [a, b] : [b, a]])))
    .sort((x, y) => distance(x) - distance(y))
    .slice(0, NEAREST)
    .filter(([a, b]) => !isSameRequest(a, b) && !needsIdFrom(a, b))
}

/** False for forked calls, because their bodies are not recorded and may differ. */
function isSameRequest(a: RecordedCall, b: RecordedCall): boolean {
  return a.request !== undefined && a.image === undefined && isDeepStrictEqual(a.request, b.request)
}

function sharesRow([a, b]: Example): boolean {
  const theirs = usesOf(b)
  return usesOf(a).some((use) => theirs.some((one) => conflicts(use, one)))
}

function inBothOrders(example: Example | undefined): Example[] {
  if (example === undefined) return []
  return startAlike(...example) ? [example] : [example, [example[1], example[0]]]
}

/** Pairs calls of `hosts` with a request of `guests` that is rewritten to use the ids of the host's test. */
function movedInto(hosts: Branch, guests: Branch, calls: readonly RecordedCall[]): Example[] {
  const guest = hosts === guests ? (guests.at(-1) as RecordedCall) : guests[0]
  return endsOf(hosts)
    .filter((host) => host !== guest && !isSameRequest(host, guest))
    .flatMap((host) => {
      const plain = moved(guest, host)
      const renewed = moved({ ...guest, request: withTokensOf(guest, host, calls) }, host)
      // The moved request may need the token of the host's test, or its own, such as an administrator's. Try both.
      const requests = isDeepStrictEqual(plain, renewed) ? [plain] : [plain, renewed]
      return requests.map((request): Example => [host, { ...guest, request, isMoved: true }])
    })
}

function isMovable({ request }: RecordedCall): boolean {
  return request !== undefined && request.method !== 'JOB'
}

/**
 * A test of a limit sends one call that passes, and then one that is refused with a 4xx status. If both were sent at
 * once, both might pass. So each refused call is paired with its *cause*: the last call that wrote what it has read.
 */
export function refusalsOf(calls: readonly RecordedCall[]): Example[] {
  return calls
    .filter(({ status }) => status >= 400 && status < 500)
    .flatMap((refused): Example[] => {
      const reads = usesOf(refused)
      // The keys of some inserts are unknown. Such an insert may have made the very row that the refused call has
      // found. `conflicts` would rule that out for a read with `isPinned`.
      const isRead = (write: Use) =>
        write.writes &&
        reads.some((read) => conflicts(write, write.keys.size === 0 ? { ...read, isPinned: false } : read))
      const earlier = calls.filter(({ id, script }) => id < refused.id && script === refused.script)
      // Any earlier call may have written a session that the refused call reads too. The table that the refused call
      // has read last is more likely the reason for the refusal, so a write to that table is preferred.
      const last = reads.findLast(({ writes }) => !writes)
      const cause =
        earlier.findLast((one) => usesOf(one).some((use) => use.table === last?.table && isRead(use))) ??
        earlier.findLast((one) => usesOf(one).some(isRead))
      return cause === undefined || needsIdFrom(cause, refused) ? [] : [[cause, refused]]
    })
}

/**
 * Guesses whether the refused call competes with its cause, so that both might pass if they were sent at once. The
 * status does not tell, because a limit may answer 403, and a check of the owner 404. These look like competition:
 *
 * - Both calls go to one route.
 * - The cause updates what the refused call reads, as when it cancels an order that then cannot be shipped.
 * - The cause inserts into a table into which the refused route inserts too, as with two ways to book a seat.
 *
 * Otherwise the cause has probably just prepared the test, by adding a member without the role or by deleting the row.
 */
export function mayPassLimit([cause, refused]: Example, calls: readonly RecordedCall[]): boolean {
  if (cause.name === refused.name) return true
  const successes = calls.filter(({ name, status }) => name === refused.name && status < 400)
  const own = usesOf(refused)
  const sent = new Set(usesOf(refused).map(({ statement }) => statement))
  // A statement that the refused call has sent too, such as the update of a session, belongs to a middleware.
  const writesOf = (call: RecordedCall) =>
    usesOf(call).filter((use) => use.writes && !sent.has(use.statement))
  const writes = successes.flatMap(writesOf)
  if (successes.length > 0 && writes.length === 0) return false
  return writesOf(cause)
    .filter(({ table }) => own.some((read) => read.table === table))
    .some(({ kind, table }) =>
      kind === 'insert' ? writes.some((use) => use.inserts && use.table === table) : kind !== 'delete',
    )
}

/**
 * For each call, returns the tables in which it writes what the other call reads. The second call is omitted unless the
 * search starts from the very rows that preceded it in the recording, because it may otherwise write other tables.
 */
export function contestedTables([a, b]: Example): string[][] {
  const tablesOf = (own: Use[], other: Use[]): string[] =>
    own
      .filter((use) => use.writes && other.some((read) => !read.writes && conflicts(use, read)))
      .map(({ table }) => table)
  const first = usesOf(a)
  const second = usesOf(b)
  return [
    tablesOf(first, second),
    ...(a.id !== b.id && !b.isMoved && startAlike(a, b) ? [tablesOf(second, first)] : []),
  ]
}

/**
 * True if the same rows preceded both requests. False for forked calls and operations, because their search does not
 * start from the recorded rows, but from those of a second run of the tests.
 */
function startAlike(a: RecordedCall, b: RecordedCall): boolean {
  const isPlain = [a, b].every(({ image, operation }) => (image ?? operation) === undefined)
  return isPlain && a.script === b.script && isDeepStrictEqual(a.state?.tables, b.state?.tables)
}

function distance([a, b]: Example): number {
  return Math.abs(a.id - b.id)
}
