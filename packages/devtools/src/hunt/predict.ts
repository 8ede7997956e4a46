/**
 * Predicts from the recorded statements which pairs of calls may race. Pure.
 *
 * Call A is *exposed* to call B if two statements of A conflict with B. For example, A reads a balance and
 * then writes it, and B can change the balance in between.
 *
 * SQL text cannot prove that a lock works, because the locked row may not exist. A lock therefore only lowers
 * the rank of a pair, and the search decides whether there is a race.
 *
 * Most tests create their own rows, so two routes are suspected by their tables and columns. Keys only rank.
 *
 * No limit drops a suspect. A combination of calls is omitted only if another has the same SQL and statuses.
 * A combination that the time limit leaves out has no verdict.
 *
 * @see Warszawski, Bailis 2017, ACIDRain: Concurrency-Related Attacks on Database-Backed Web Applications
 */

import { isDeepStrictEqual } from 'node:util'
import type { StepStatement } from '../race/scheduler/task.ts'
import { ANY_TABLE, accessesOf, isWrite, mayTouchSameRow } from '../sql/accesses.ts'
import { statementsOf } from '../sql/analyze.ts'
import type { SqlCatalog } from '../sql/catalog.ts'
import { shapeOf } from '../sql/format.ts'
import { userOf, withCredentialsOf } from './credentials.ts'
import { digest, type RecordedCall } from './model.ts'
import { moved, withTokensOf } from './move.ts'
import { conflicts, onAnyRow, type Use, usesOf } from './uses.ts'

/** Two calls to interleave. The search starts from the rows that were recorded before the first call. */
export type Variant = readonly [RecordedCall, RecordedCall]

export interface Pair {
  readonly id: string
  readonly names: readonly [string, string]
  readonly score: number
  /** Sorted so that the variant most likely to race comes first. */
  readonly variants: readonly Variant[]
  /** The tables in which the calls must use a common row. Otherwise the pair is a gap. */
  readonly mustMeet?: readonly string[]
}

/** Of combinations with the same SQL, the most suspicious is searched. After this many, only the nearest are rated. */
const CANDIDATES = 100
/** If a pair has fewer different refusals than this, equal ones are searched too. */
const REFUSALS = 8
/** Ranks a pair with a refusal above all other pairs. */
const REFUSAL_SCORE = 500
/** Ranks routes that have not shared a row in the recording below those that have. */
const MOVED_FACTOR = 0.4

/** Returns the suspected pairs of kinds of call, the most likely first. */
export function predict(calls: readonly RecordedCall[]): Pair[] {
  const usable = calls.filter(({ statements }) => statements.length > 0)
  const kinds = kindsOf(usable)
  const profiles = kinds.map(([label, all]) => ({
    label,
    all: all
      .map((call) => ({ call, path: pathOf(call), user: userOf(call.request), uses: usesOf(call) }))
      // A call with a 4xx status matters only if it writes, for example to count failed logins.
      .filter(({ call, uses }) => call.status < 400 || (call.status < 500 && uses.some((use) => use.writes))),
  }))
  const pairs = profiles.flatMap((one, at) =>
    profiles.slice(at).flatMap((other) => pairOf(`${one.label} × ${other.label}`, one.all, other.all, calls)),
  )
  // If many pairs use the same table, lower their scores so that other tables are searched too.
  const ranked = [...grouped(pairs.sort(byScore), ({ table }) => table).values()].flatMap((all) =>
    all.map((pair, at) => ({ ...pair, score: pair.score / (1 + at / 20) })),
  )
  const recorded = withRefusals(
    ranked,
    usable,
    new Map(kinds.flatMap(([label, all]) => all.map((call) => [call, label] as const))),
  )
  const routes = profiles.flatMap(({ label, all }) =>
    [...grouped(all, ({ call }) => call.name).values()].map((some) => routeOf(label, some)),
  )
  return withMeetings(recorded, routes, calls).sort(byScore)
}

/** The calls that have one name and one kind. */
interface Route {
  readonly label: string
  /** The calls that are most likely to work in another test. */
  readonly examples: readonly [RecordedCall, ...RecordedCall[]]
  /** The first example, as if it could address any row. */
  readonly anyRow: Profile
}

function routeOf(label: string, all: readonly Profile[]): Route {
  const doubts = ({ call }: Profile): number => 2 * call.obstacles.size + Number(call.status >= 400)
  const [best, ...rest] = [...all].sort((a, b) => doubts(a) - doubts(b)) as [Profile, ...Profile[]]
  const last = rest.filter((one) => doubts(one) === doubts(best)).slice(-1)
  return {
    label,
    examples: [best.call, ...last.map(({ call }) => call)],
    anyRow: { ...best, uses: onAnyRow(best.uses) },
  }
}

/** Two routes that could race on a common row. */
interface Meeting {
  readonly routes: readonly [Route, Route]
  readonly score: number
  readonly tables: readonly string[]
}

/**
 * Adds variants that send one route in the test of another. A route often has many kinds that differ only in their
 * reads, so two kinds get such variants only if they have a conflict that no other kinds of these routes have.
 */
function withMeetings(
  pairs: readonly Pair[],
  routes: readonly Route[],
  calls: readonly RecordedCall[],
): Pair[] {
  const all = new Map(pairs.map((pair) => [pair.id, pair]))
  const byKind = grouped(routes, ({ label }) => label)
  const meetings = routes.flatMap((one, at) => routes.slice(at + 1).flatMap((other) => meetingOf(one, other)))
  const covered = new Set<string>()
  for (const meeting of meetings.sort(byScore)) {
    const writes = contestedWrites(meeting)
    if (writes.every((write) => covered.has(write))) continue
    for (const write of writes) covered.add(write)
    const [one, other] = meeting.routes
    const names = [one.anyRow.call.name, other.anyRow.call.name] as const
    const kinds = `${one.label} × ${other.label}`
    const isAmbiguous = meeting.routes.some(({ label }) => byKind.get(label)?.length !== 1)
    const id = isAmbiguous ? `${kinds}: ${names.join(' × ')}` : kinds
    const pair = all.get(id) ?? {
      id,
      names,
      score: meeting.score * MOVED_FACTOR,
      variants: nearestOf(one, other),
    }
    const variants = [...pair.variants, ...movedInto(one, other, calls), ...movedInto(other, one, calls)]
    all.set(id, { ...pair, variants, mustMeet: meeting.tables })
  }
  return [...all.values()]
}

function meetingOf(one: Route, other: Route): Meeting[] {
  const [a, b] = [one.anyRow, other.anyRow]
  const risks = [...exposures(a, b), ...exposures(b, a)].sort(byScore)
  const [worst] = risks
  if (worst === undefined || (isSerializable(a) && isSerializable(b))) return []
  // A table that is read and written back must not be hidden by a meeting on a lesser one, such as a session.
  const tables = risks.flatMap(({ table, score }) => (score >= worst.score - 1 ? table : []))
  return [{ routes: [one, other], score: worst.score, tables: [...new Set(tables)].sort() }]
}

/** Names each write of one route with each different use of the other that it conflicts with. */
function contestedWrites({ routes: [{ anyRow: a }, { anyRow: b }] }: Meeting): string[] {
  const textOf = ({ call }: Profile, { table, kind, sets, locks }: Use) =>
    `${call.name} ${kind} ${table} ${sets} ${locks}`
  return a.uses.flatMap((own) =>
    b.uses
      .filter((theirs) => conflicts(own, theirs))
      .map((theirs) => String([textOf(a, own), textOf(b, theirs)].sort())),
  )
}

/** Jobs and operations cannot be moved. They can still meet if one script has called both. */
function nearestOf(one: Route, other: Route): Variant[] {
  return one.examples
    .flatMap((a) => other.examples.map((b): Variant => (a.id < b.id ? [a, b] : [b, a])))
    .filter(([a, b]) => a.script === b.script && !(isMovable(a) && isMovable(b)))
    .sort((x, y) => distance(...x) - distance(...y))
    .slice(0, 1)
}

function movedInto(
  { examples }: Route,
  { examples: [guest] }: Route,
  calls: readonly RecordedCall[],
): Variant[] {
  return examples
    .filter((host) => isMovable(host) && isMovable(guest))
    .flatMap((host) => {
      const plain = moved(guest, host)
      const renewed = moved({ ...guest, request: withTokensOf(guest, host, calls) }, host)
      // The guest may need its own token, such as an administrator's, so both are tried.
      const requests = isDeepStrictEqual(plain, renewed) ? [plain] : [plain, renewed]
      return requests.map((request): Variant => [host, { ...guest, request, isMoved: true }])
    })
}

function isMovable({ request }: RecordedCall): boolean {
  return request !== undefined && request.method !== 'JOB'
}

/**
 * A test of a limit sends a call that passes, and then one that is refused. Sent at once, both may pass. So each
 * refusal is paired with the last call that wrote what it has read.
 */
function withRefusals(
  pairs: readonly Pair[],
  calls: readonly RecordedCall[],
  labels: ReadonlyMap<RecordedCall, string>,
): Pair[] {
  const uses = new Map(calls.map((call) => [call, usesOf(call)]))
  const clues = calls
    .filter(({ status }) => status >= 400 && status < 500)
    .flatMap((refused) => {
      const isRead = (write: Use) => write.writes && uses.get(refused)?.some((read) => conflicts(write, read))
      const earlier = calls.filter(({ id, script }) => id < refused.id && script === refused.script)
      // Every call may touch a session, so the last read of a refusal says most about its cause.
      const last = uses.get(refused)?.findLast(({ writes }) => !writes)
      const cause =
        earlier.findLast((one) => uses.get(one)?.some((use) => use.table === last?.table && isRead(use))) ??
        earlier.findLast((one) => uses.get(one)?.some(isRead))
      if (cause === undefined) return []
      const isSameKind = shapesOf(refused).every((shape) => shapesOf(cause).includes(shape))
      const id = [labels.get(cause), labels.get(isSameKind ? cause : refused)].sort().join(' × ')
      return { id, variant: [cause, refused] as Variant }
    })
  const all = new Map(pairs.map((pair) => [pair.id, pair]))
  for (const [id, some] of grouped(clues, (clue) => clue.id)) {
    const first = varied(
      some.map(({ variant }) => variant),
      ([, one]) => pathOf(one) + one.name,
      REFUSALS,
    )
    const {
      names = first[0]?.map(({ name }) => name) as [string, string],
      score = 0,
      variants = [],
    } = all.get(id) ?? {}
    all.set(id, { id, names, score: REFUSAL_SCORE + score, variants: [...first, ...variants] })
  }
  return [...all.values()]
}

export function writtenTables(statements: readonly StepStatement[], catalog: SqlCatalog): string[] {
  const writes = statements.flatMap((statement) => accessesOf(statement, catalog)).filter(isWrite)
  return [...new Set(writes.map(({ table }) => table))].filter((table) => table !== ANY_TABLE)
}

interface Profile {
  readonly call: RecordedCall
  readonly path: string
  readonly user: string
  readonly uses: readonly Use[]
}

interface Suspicion {
  readonly score: number
  readonly table: string
}

type Suspect = Suspicion & Readonly<Record<'a' | 'b', Profile>>

const byScore = (a: { score: number }, b: { score: number }): number => b.score - a.score

function bySuspicion(x: Suspect, y: Suspect): number {
  return byScore(x, y) || distance(x.a.call, x.b.call) - distance(y.a.call, y.b.call)
}

function pairOf(
  id: string,
  ones: readonly Profile[],
  others: readonly Profile[],
  calls: readonly RecordedCall[],
): (Pair & Suspicion)[] {
  const kinds = suspectsOf(ones, others)
  const examples = kinds.flatMap((all) => all.slice(0, 1)).sort(bySuspicion)
  const chosen = [
    ...new Set([
      ...varied(examples, ({ a, b }) => String(a === b), examples.length),
      // The last call of a series is the closest to a limit, such as the number of failed logins.
      ...kinds.flatMap((all) => all.slice(-1).filter(({ a, b }) => a === b)),
    ]),
  ]
  const [best] = chosen
  if (best === undefined) return []
  const variants = chosen.flatMap(({ a: { call: a }, b: { call: b } }): Variant[] => {
    const [early, late] = a.id < b.id ? [a, b] : [b, a]
    return a === b || startAlike(a, b)
      ? [[early, late]]
      : [
          [early, late],
          [late, early],
        ]
  })
  // A fork cannot borrow the session of another user.
  if (ones === others && best.a.call.image === undefined) variants.push(...withOtherUser(best.a.call, calls))
  return [{ id, names: [best.a.call.name, best.b.call.name], score: best.score, table: best.table, variants }]
}

/** True if the same rows preceded both requests. Forks and operations get their rows from another run. */
function startAlike(a: RecordedCall, b: RecordedCall): boolean {
  const isPlain = [a, b].every(({ image, operation }) => (image ?? operation) === undefined)
  return isPlain && a.script === b.script && isDeepStrictEqual(a.state?.tables, b.state?.tables)
}

/** For each call that starts from its own rows, returns the tables in which it writes what the other reads. */
export function contestedTables([a, b]: Variant): string[][] {
  const tablesOf = (own: Use[], other: Use[]): string[] =>
    own
      .filter((use) => use.writes && other.some((read) => !read.writes && conflicts(use, read)))
      .map(({ table }) => table)
  const [first, second] = [usesOf(a), usesOf(b)]
  return [
    tablesOf(first, second),
    ...(a.id !== b.id && !b.isMoved && startAlike(a, b) ? [tablesOf(second, first)] : []),
  ]
}

/** Returns the suspected combinations of two kinds, in groups with the same SQL and statuses, the best first. */
function suspectsOf(ones: readonly Profile[], others: readonly Profile[]): Suspect[][] {
  const groups = new Map<string, { readonly suspects: Suspect[]; nearest: number }>()
  const rivalsOf = indexByRows(others)
  for (const a of ones)
    for (const b of rivalsOf(a)) {
      if (ones === others && b.call.id < a.call.id) continue
      // Different code can send the same SQL, so each label is searched against itself.
      const key = `${a.call.status} ${b.call.status} ${a === b ? a.call.name : a.user === b.user}`
      const group = groups.get(key) ?? { suspects: [], nearest: Number.POSITIVE_INFINITY }
      if (group.suspects.length >= CANDIDATES && distance(a.call, b.call) > group.nearest) continue
      const found = suspicion(a, b)
      if (found.score === 0) continue
      group.suspects.push({ a, b, ...found })
      group.nearest = Math.min(group.nearest, distance(a.call, b.call))
      groups.set(key, group)
    }
  return [...groups.values()].map(({ suspects }) => suspects.sort(bySuspicion))
}

/** Returns a function that finds the calls in conflict with a call. Equal uses of rows are compared only once. */
function indexByRows(all: readonly Profile[]): (one: Profile) => Set<Profile> {
  const uses = all.flatMap((profile) => profile.uses.map((use) => ({ profile, use })))
  const groups = [...grouped(uses, ({ use }) => use.id).values()]
  const known = new Map<string, Profile[]>()
  const byTable = grouped(groups, ([one]) => one?.use.table ?? '')
  const onTable = (table: string) => byTable.get(table) ?? []
  const find = (use: Use): Profile[] =>
    (use.table === ANY_TABLE ? groups : onTable(use.table).concat(onTable(ANY_TABLE)))
      .filter((same) => same[0] && conflicts(use, same[0].use))
      .flatMap((same) => same.map(({ profile }) => profile))
  return (one) => {
    const rivals = new Set<Profile>()
    for (const use of one.uses) {
      if (!known.has(use.id)) known.set(use.id, find(use))
      for (const rival of known.get(use.id) ?? []) rivals.add(rival)
    }
    return rivals
  }
}

/**
 * Simulates two users sending the same request. The second user's credentials are taken from a nearby request
 * in the recording.
 */
function withOtherUser(call: RecordedCall, calls: readonly RecordedCall[]): Variant[] {
  const [other] = calls
    .filter(
      (one) =>
        one.script === call.script &&
        one.status < 400 &&
        ![userOf(call.request), ''].includes(userOf(one.request)),
    )
    .sort((a, b) => distance(a, call) - distance(b, call))
  if (call.request === undefined || other?.request === undefined || userOf(call.request) === '') return []
  return [[call, { ...call, request: withCredentialsOf(call.request, other.request) }]]
}

function suspicion(a: Profile, b: Profile): Suspicion {
  const isNear = a.call.script === b.call.script
  const hasOperation = a.call.operation !== undefined || b.call.operation !== undefined
  if ((hasOperation && !isNear) || (isSerializable(a) && isSerializable(b))) return { score: 0, table: '' }
  const [high, low] = [exposures(a, b), exposures(b, a)]
    .map((all) => all.sort(byScore)[0] ?? { score: 0, table: '' })
    .sort(byScore) as [Suspicion, Suspicion]
  const isSameKind = a.path === b.path
  const isDoubtful = [a, b].some(({ call }) => call.obstacles.size > 0 || call.status >= 400)
  // Deleting a thing twice usually ends with the right rows, so other pairs come first.
  const sameKindFactor = a.call.request?.method === 'DELETE' ? 0.5 : 2
  const factor = (isSameKind ? sameKindFactor : 1) * (isNear ? 1 : 0.5) * (isDoubtful ? 0.2 : 1)
  return { score: (high.score + low.score / 2) * factor, table: high.table }
}

/** Estimates for each table the risk of a race if `other` runs between two statements of `own`. */
function exposures(own: Profile, other: Profile): Suspicion[] {
  const touched = own.uses.filter((use) => other.uses.some((theirs) => conflicts(use, theirs)))
  const best = new Map<string, number>()
  for (const first of touched) {
    const isSameRow = other.uses.some(
      (theirs) =>
        conflicts(first, theirs) && [...first.keys.keys()].some((column) => theirs.keys.has(column)),
    )
    const isLocked = own.uses.some(
      (lock) =>
        lock.locks &&
        !lock.inserts &&
        lock.unit === first.unit &&
        lock.at <= first.at &&
        other.uses.some((theirs) => theirs.locks && mayTouchSameRow(lock, theirs)),
    )
    for (const later of touched.filter(({ at }) => at > first.at)) {
      const decides = !first.writes && later.writes
      const writesBack = decides && mayTouchSameRow(first, later)
      const isKeptOut =
        first.unit === later.unit &&
        (isLocked || (writesBack && !later.inserts && hasLevel(own, 'repeatable read')))
      const points = pointsOf({ decides, writesBack, isSameRow, isMain: first.isMain })
      const score = isKeptOut ? points / 5 : points
      best.set(first.table, Math.max(score, best.get(first.table) ?? 0))
    }
  }
  return [...best].map(([table, score]) => ({ table, score }))
}

function pointsOf({
  decides,
  writesBack,
  isSameRow,
  isMain,
}: Record<'decides' | 'writesBack' | 'isSameRow' | 'isMain', boolean>): number {
  return 1 + (decides ? 4 : 0) + (writesBack ? 3 : 0) + (isSameRow ? 3 : 0) + (isMain ? 1 : 0)
}

function isSerializable(profile: Profile): boolean {
  const { uses } = profile
  return uses.every(({ unit }) => unit === 't1') && hasLevel(profile, 'serializable')
}

function hasLevel({ call }: Profile, level: string): boolean {
  return call.statements.flatMap(statementsOf).some(({ isolation }) => isolation === level)
}

/** Omits the control of transactions, because the names of savepoints vary. */
function shapesOf({ statements }: RecordedCall): string[] {
  const isControl = (one: StepStatement) =>
    statementsOf(one).every(
      ({ kind, savepoint, isolation }) =>
        savepoint !== undefined || (!isolation && ['begin', 'commit', 'rollback'].includes(kind)),
    )
  return [...new Set(statements.flatMap((one) => (isControl(one) ? [] : shapeOf(one.text))))]
}

/** Calls are of one kind if they send the same SQL, whatever their URLs. */
export function kindOf(call: RecordedCall): string {
  return digest(shapesOf(call))
}

/** Groups calls by kind, under unique labels. */
export function kindsOf(calls: readonly RecordedCall[]): [label: string, calls: RecordedCall[]][] {
  const succeeds = (all: readonly RecordedCall[]) => all.some(({ status }) => status < 400)
  return [...grouped([...grouped(calls, kindOf)], ([, all]) => all.map(({ name }) => name).sort()[0] ?? '')]
    .flatMap(([label, kinds]) => {
      const main = kinds.length === 1 ? kinds : kinds.filter(([, all]) => succeeds(all))
      return kinds.map(([kind, all]): [string, RecordedCall[]] => [
        main.length === 1 && main[0]?.[0] === kind ? label : `${label} ${kind.slice(0, 6)}`,
        all,
      ])
    })
    .sort(([a], [b]) => (a < b ? -1 : 1))
}

/** Returns a digest that is equal for calls that took the same path through the code. */
export function pathOf(call: RecordedCall): string {
  return digest([call.status, kindOf(call)])
}

function distance(a: RecordedCall, b: RecordedCall): number {
  return Math.abs(a.id - b.id)
}

/** Takes the first item of each kind, then the second of each kind, and so on. `limit` drops no kind. */
export function varied<T>(items: readonly T[], kindOf: (item: T) => string, limit: number): T[] {
  return [...grouped(items, kindOf).values()]
    .flatMap((all) => all.map((item, round) => ({ item, round })))
    .sort((a, b) => a.round - b.round)
    .filter(({ round }, at) => round === 0 || at < limit)
    .map(({ item }) => item)
}

export function grouped<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>()
  for (const item of items) {
    const key = keyOf(item)
    if (groups.get(key)?.push(item) === undefined) groups.set(key, [item])
  }
  return groups
}
