/**
 * Lists the possible races between the recorded statements. Pure. See devtools/docs/design/hunt.md.
 *
 * A *conflict* consists of two statements of one call, and a statement of another call (the *rival*) that may cause a
 * race if it runs between them. An *example* is a pair of recorded calls with which the search can test a conflict. A
 * *branch* groups the calls of one route that have the same SQL and status.
 *
 * SQL text cannot prove that a lock works, because the locked row may not exist. A lock therefore only makes a conflict
 * less suspicious, and the search decides whether there is a race.
 *
 * By default, only the following are paired, so that the work grows linearly with the number of routes:
 * - a route and itself;
 * - a call that was rejected with a 4xx status (a *refusal*), and the earlier call that caused the rejection;
 * - a route that does a read-modify-write, and a few routes that change the same value.
 *
 * Most tests create their own rows, so different calls rarely use the same keys. Their conflicts are therefore found by
 * comparing only tables and columns.
 *
 * @see Warszawski, Bailis 2017, ACIDRain: Concurrency-Related Attacks on Database-Backed Web Applications
 */
import { mayTouchSameRow } from '../../sql/accesses.ts'
import { statementsOf } from '../../sql/analyze.ts'
import { digest, type RecordedCall } from '../model.ts'
import { grouped, pathOf, varied } from '../record/calls.ts'
import {
  type Branch,
  branchesOf,
  type Example,
  endsOf,
  lastOfSeries,
  mayPassLimit,
  meetingsOf,
  neighboursOf,
  refusalsOf,
  withOtherUser,
} from './examples.ts'
import type { ConflictNames, Relation } from './names.ts'
import { onAnyRow } from './new-ids.ts'
import { overwrites, type Split, splitsOf } from './splits.ts'
import { type Use, usesOf } from './uses.ts'

/** The patterns by which conflicts are ranked, the most suspicious first. See `suspicionOf`. */
export const SUSPICIONS = [
  'refusal',
  'writes back',
  'decides',
  'writes twice',
  'locked',
  'only reads',
] as const

export interface Conflict {
  readonly id: string
  readonly relation: Relation
  readonly suspicion: (typeof SUSPICIONS)[number]
  /** Every route that takes part in the conflict. */
  readonly routes: readonly string[]
  /** The routes of the first pair of calls in `examples`. */
  readonly pair: readonly [string, string]
  /** The pairs of calls that may expose the conflict, most promising first. The search needs only one working pair. */
  readonly examples: readonly Example[]
  /** The conflicting statements. To test the conflict, a pair of calls must send them and access the same row. */
  readonly split?: Split
  /**
   * True if this is a possible lost update between two different routes: `pair[0]` may overwrite a change by `pair[1]`.
   */
  readonly isOverwrite?: boolean
  /**
   * True if the second call's 4xx status probably has nothing to do with a race, as with a failed permission check.
   * Such conflicts are searched last.
   */
  readonly isUnlikely?: boolean
}

const EXAMPLES_MAX = 8

/** One occurrence of a conflict between two code paths. Occurrences with the same id are merged into a `Conflict`. */
interface Sighting extends Omit<Conflict, 'examples' | 'routes'> {
  readonly examples: () => readonly Example[]
}

/** A read-modify-write is raced against at most this many other routes, because one fix protects it against all. */
const RIVALS_MAX = 3

/**
 * Returns each conflict once, the most suspicious first.
 * @param isAllPairs includes every conflict between two different routes
 */
export function conflictsOf(
  calls: readonly RecordedCall[],
  names: ConflictNames,
  isAllPairs = false,
): Conflict[] {
  const branches = branchesOf(calls)
  const anyRow = new Map(branches.map(([call]) => [call, onAnyRow(call)]))
  const sighted = (
    relation: Relation,
    [a, b]: Example,
    examples: () => readonly Example[],
    usesIn: (call: RecordedCall) => readonly Use[] = usesOf,
  ): Sighting[] => {
    if (isSerializable(a) && isSerializable(b)) return []
    const own = usesIn(a)
    const pair = [a.name, b.name] as const
    return splitsOf(own, usesIn(b)).map((split) => {
      const id = names.idOf(relation, pair, split)
      return { id, relation, suspicion: suspicionOf(split, own), pair, examples, split }
    })
  }
  const alone = branches.flatMap((branch) => {
    const relations: [Relation, Example[]][] = [
      ['twice', endsOf(branch).map((call) => [call, call])],
      ['last of a series', lastOfSeries(branch)],
      ['other user', withOtherUser(branch, calls)],
    ]
    return relations.flatMap(([relation, all]) => (all[0] ? sighted(relation, all[0], () => all) : []))
  })
  const mayMeet = ([a]: Branch, [b]: Branch) =>
    isAllPairs || a.name === b.name || mayOverwrite(a, b) || mayOverwrite(b, a)
  const together = branches.flatMap((one, at) =>
    branches.slice(at).flatMap((other) => {
      if (!mayMeet(one, other)) return []
      let known: Example[] | undefined
      const examples = () => (known ??= meetingsOf(one, other, calls))
      const both = ([a, b]: Example, usesIn?: (call: RecordedCall) => readonly Use[]) => [
        ...sighted('two calls', [a, b], examples, usesIn),
        ...sighted('two calls', [b, a], examples, usesIn),
      ]
      // Calls from different tests use different ids, so `anyRow` compares them only by table and column. That misses a
      // call that uses a row which the other call has inserted. So also compare two calls from one test by their real
      // ids.
      const near = neighboursOf(one, other)
      return [...both([one[0], other[0]], (call) => anyRow.get(call) ?? []), ...(near ? both(near) : [])]
    }),
  )
  const ofOneRoute = together.filter(({ pair: [a, b] }) => a === b)
  const chosen = isAllPairs ? together : [...ofOneRoute, ...overwritesAmong(together)]
  return [...grouped([...refusalSightings(calls), ...alone, ...chosen], ({ id }) => id).values()]
    .flatMap((same) => merged(same) ?? [])
    .sort(bySuspicion)
}

/** Counts the pairs of different routes that have conflicting statements, but that no conflict in `searched` covers. */
export function pairsLeftOut(calls: readonly RecordedCall[], searched: readonly Conflict[]): number {
  const keyOf = (routes: readonly string[]) => String(routes.toSorted())
  const covered = new Set(
    searched.flatMap(({ examples }) => examples.map((example) => keyOf(example.map(({ name }) => name)))),
  )
  const all = branchesOf(calls).map(([call]) => ({ name: call.name, uses: onAnyRow(call) }))
  const leftOut = new Set<string>()
  for (const one of all)
    for (const other of all) {
      const key = keyOf([one.name, other.name])
      if (one.name === other.name || covered.has(key) || leftOut.has(key)) continue
      if (splitsOf(one.uses, other.uses).length > 0) leftOut.add(key)
    }
  return leftOut.size
}

/**
 * True if `call` may write back an old value over a write of `rival`. This is a cheap filter, which ignores the keys
 * and the order of the statements.
 */
function mayOverwrite(call: RecordedCall, rival: RecordedCall): boolean {
  const own = usesOf(call)
  const theirs = usesOf(rival).filter(({ writes }) => writes)
  return own.some(
    (write) => write.writes && theirs.some((one) => own.some((read) => overwrites(read, write, one))),
  )
}

/**
 * Selects the possible lost updates between different routes. One write, such as `user.save()`, may overwrite the
 * changes of many other routes, but a single fix protects them all. So each write is tested against at most
 * `RIVALS_MAX` routes, preferably ones that change different columns.
 */
function overwritesAmong(all: readonly Sighting[]): Sighting[] {
  const overwriting = all.filter(({ pair: [a, b], split }) => a !== b && split?.overwrite !== undefined)
  const byWrite = grouped(overwriting, ({ pair, split }) => `${pair[0]} ${split?.overwrite?.statement}`)
  return [...byWrite.values()].flatMap((same) => {
    const byRival = [...grouped(same, ({ pair }) => pair[1]).values()] as [Sighting, ...Sighting[]][]
    return varied(byRival, ([{ split }]) => String(split?.rival.changed), byRival.length)
      .slice(0, RIVALS_MAX)
      .flatMap((sightings) => sightings.filter(({ id }) => id === sightings[0].id))
      .map((one) => ({ ...one, isOverwrite: true }))
  })
}

export function bySuspicion(a: Pick<Conflict, 'suspicion'>, b: Pick<Conflict, 'suspicion'>): number {
  return SUSPICIONS.indexOf(a.suspicion) - SUSPICIONS.indexOf(b.suspicion)
}

/**
 * Pairs each call that got a 4xx status with the earlier call that caused the rejection, such as two bookings of one
 * seat. The rejected call never reached its writes, so the recording does not show where to interrupt it. `split` is
 * therefore left unset, and the search works it out by running the calls.
 */
function refusalSightings(calls: readonly RecordedCall[]): Sighting[] {
  return refusalsOf(calls).map((example) => ({
    id: digest(['refusal', ...example.map(({ name }) => name), pathOf(example[1])]),
    relation: 'refusal',
    suspicion: 'refusal',
    isUnlikely: !mayPassLimit(example, calls),
    pair: [example[0].name, example[1].name],
    examples: () => [example],
  }))
}

function merged(all: readonly Sighting[]): Conflict | undefined {
  const doubts = (example: Example): number =>
    example.reduce((sum, { obstacles, status }) => sum + 2 * obstacles.size + Number(status >= 400), 0)
  const [best] = all.toSorted(bySuspicion) as [Sighting]
  const lists: (readonly Example[])[] = []
  for (const { examples } of varied(all, ({ pair }) => String(pair), all.length)) {
    if (lists.filter(([one]) => one && doubts(one) === 0).length === EXAMPLES_MAX) break
    if (!lists.includes(examples())) lists.push(examples())
  }
  const ranked = lists.flatMap((list) => list.map((example, rank) => ({ example, rank })))
  const examples = ranked
    .sort((a, b) => doubts(a.example) - doubts(b.example) || a.rank - b.rank)
    .slice(0, EXAMPLES_MAX)
    .map(({ example }) => example)
  // The recording may have no pair of calls that can test this conflict. If a route conflicts with itself, drop the
  // conflict, because the tests may simply call that route once. A conflict between two routes is kept, so that the
  // report lists it as untested.
  if (examples.length === 0 && best.pair[0] === best.pair[1]) return undefined
  const { pair } = all.find((one) => examples[0] && one.examples().includes(examples[0])) ?? best
  return { ...best, pair, routes: [...new Set(all.flatMap((one) => one.pair))], examples }
}

function suspicionOf({ first, next }: Split, own: readonly Use[]): Conflict['suspicion'] {
  const writes = own.filter((use) => use.writes && use.step >= next.step)
  if (writes.length === 0) return 'only reads'
  const isLocked = own.some((use) => use.locks && use.unit === next.unit && use.at <= first.at)
  if (isLocked) return 'locked'
  if (first.writes) return 'writes twice'
  return writes.some((use) => mayTouchSameRow(first, use)) ? 'writes back' : 'decides'
}

function isSerializable(call: RecordedCall): boolean {
  return (
    usesOf(call).every(({ unit }) => unit === 't1') &&
    call.statements.flatMap(statementsOf).some(({ isolation }) => isolation === 'serializable')
  )
}
