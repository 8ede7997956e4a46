/**
 * Chooses the pairs of recorded calls with which the search tests a conflict (a possible race). Pure.
 *
 * The *distance* between two calls is how far apart they are in the recording. Nearby calls are preferred, because they
 * probably use the same test data.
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
 * The calls of one route that have the same SQL and status. Calls that cannot be replayed are included only if the
 * branch has no others.
 */
export type Branch = readonly [RecordedCall, ...RecordedCall[]]

/** There can be many possible pairs of calls, so only this many of the closest pairs are checked for a shared row. */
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

/** Returns the first and the last call of a branch. If one of them cannot be replayed, the other may still work. */
export function endsOf(branch: Branch): RecordedCall[] {
  return [...new Set([branch[0], branch.at(-1) as RecordedCall])]
}

/**
 * Finds the test that takes this code path most often, and pairs its last such call with itself. That call is the
 * closest to reaching a limit, such as the number of failed logins. Returns nothing if no test takes the path twice.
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
 * Simulates two users who send the same request. The second request gets the credentials of the nearest request by
 * another user. Returns nothing for Python and Ruby tests, whose forks always send their own test's credentials.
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

/** Returns the closest pair of calls that belong to the same test and access the same row. */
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
 * Returns pairs of calls, one from each branch, that may access the same row. The most promising come first: two calls
 * from the same test, then a pair in which one request is rewritten to use the other's ids (see `move.ts`), and then
 * unchanged calls from different tests.
 */
export function meetingsOf(ones: Branch, others: Branch, calls: readonly RecordedCall[]): Example[] {
  const isFixed = !isMovable(ones[0]) || !isMovable(others[0])
  // Only requests can be rewritten to use another test's ids. For a job or an operation, fall back to the two closest
  // calls of one test. They may share a row even if their SQL does not show it.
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

/**
 * True if both calls sent an identical request. Always false in Python and Ruby tests, whose request bodies are not
 * recorded and so cannot be compared.
 */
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

/**
 * Builds pairs of calls that use the same rows. Each pair has an unchanged call from `hosts`, and a request from
 * `guests` that is rewritten to use that call's ids. For example, `DELETE /orders/9` becomes `DELETE /orders/4`.
 */
function movedInto(hosts: Branch, guests: Branch, calls: readonly RecordedCall[]): Example[] {
  const guest = hosts === guests ? (guests.at(-1) as RecordedCall) : guests[0]
  return endsOf(hosts)
    .filter((host) => host !== guest && !isSameRequest(host, guest))
    .flatMap((host) => {
      const plain = moved(guest, host)
      const renewed = moved({ ...guest, request: withTokensOf(guest, host, calls) }, host)
      // The rewritten request may need a token from the other test, or its original token (an admin's, say). Try both.
      const requests = isDeepStrictEqual(plain, renewed) ? [plain] : [plain, renewed]
      return requests.map((request): Example => [host, { ...guest, request, isMoved: true }])
    })
}

function isMovable({ request }: RecordedCall): boolean {
  return request !== undefined && request.method !== 'JOB'
}

/**
 * Pairs each call that got a 4xx status with its *cause*: the last call that wrote the data it read. A test of a limit
 * typically sends one call that succeeds and then one that is rejected. If they ran concurrently, both might succeed.
 */
export function refusalsOf(calls: readonly RecordedCall[]): Example[] {
  return calls
    .filter(({ status }) => status >= 400 && status < 500)
    .flatMap((refused): Example[] => {
      const reads = usesOf(refused)
      // `conflicts` assumes that an insert cannot affect a read of one existing row (`isPinned`). But here the insert
      // ran earlier, and may have created that very row. So drop the assumption if the inserted values are unknown.
      const isRead = (write: Use) =>
        write.writes &&
        reads.some((read) => conflicts(write, write.keys.size === 0 ? { ...read, isPinned: false } : read))
      const earlier = calls.filter(({ id, script }) => id < refused.id && script === refused.script)
      // Prefer a call that wrote the table which the rejected call read last, because that read probably led to the
      // rejection. Earlier reads are often unrelated, such as loading the session.
      const last = reads.findLast(({ writes }) => !writes)
      const cause =
        earlier.findLast((one) => usesOf(one).some((use) => use.table === last?.table && isRead(use))) ??
        earlier.findLast((one) => usesOf(one).some(isRead))
      return cause === undefined || needsIdFrom(cause, refused) ? [] : [[cause, refused]]
    })
}

/**
 * Guesses whether a rejected call competes with the earlier call that caused the rejection, so that both might succeed
 * if they ran concurrently. The status is no help, because a limit may return 403 and an ownership check 404. The calls
 * are assumed to compete in these cases:
 * - Both go to the same route.
 * - The earlier call updates what the rejected call reads, as when it cancels an order that then cannot be shipped.
 * - Both routes insert into the same table, as with two ways to book a seat.
 *
 * Otherwise the earlier call was probably just test setup, such as adding a member who lacks the required role.
 */
export function mayPassLimit([cause, refused]: Example, calls: readonly RecordedCall[]): boolean {
  if (cause.name === refused.name) return true
  const successes = calls.filter(({ name, status }) => name === refused.name && status < 400)
  const own = usesOf(refused)
  const sent = new Set(usesOf(refused).map(({ statement }) => statement))
  // Ignore writes that the rejected call also made, such as updating the session, because they come from a middleware.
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
 * Returns the tables that a replay must write in order to test the race. The first list has the tables that `a` writes
 * and `b` reads, and the second list has the reverse.
 *
 * The replay starts from the rows that were recorded before `a`. If `b` was recorded with other rows, its writes cannot
 * be predicted, so the second list is omitted.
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
 * True if the database had the same rows before both requests. Always false for operations and for Python and Ruby
 * tests, because their search uses the rows from a second run of the tests instead of the recorded ones.
 */
function startAlike(a: RecordedCall, b: RecordedCall): boolean {
  const isPlain = [a, b].every(({ image, operation }) => (image ?? operation) === undefined)
  return isPlain && a.script === b.script && isDeepStrictEqual(a.state?.tables, b.state?.tables)
}

function distance([a, b]: Example): number {
  return Math.abs(a.id - b.id)
}
