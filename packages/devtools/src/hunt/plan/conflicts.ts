/**
 * Lists the conflicts between the recorded statements. Pure. See docs/design/hunt.md.
 *
 * A *conflict* is two statements of one call, and a statement of another call, the *rival*, that may come between them
 * and cause a race. An *example* is two recorded calls with which a conflict can be searched. Two calls *meet* if they
 * use a common row. A *branch* is the calls of one route that have the same SQL and status.
 *
 * SQL text cannot prove that a lock works, because the locked row may not exist. A lock therefore only makes a conflict
 * less suspicious, and the search decides whether there is a race.
 *
 * By default, only these pairs are considered, so that the conflicts grow with the routes and not with their pairs:
 * - a route and itself;
 * - a *refusal*, which is a call with a 4xx status, and the earlier call that has caused it;
 * - a route that writes back a value which it has read, and a few routes that change that value.
 *
 * Most tests create their own rows. So two different calls conflict by their tables and columns, whatever their keys.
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
  /** The two routes of the first example. */
  readonly pair: readonly [string, string]
  /** The pairs of calls with which to search the conflict, the most promising first. One that works is enough. */
  readonly examples: readonly Example[]
  /** The conflicting statements. An example counts only if it sends them, and its calls meet in their table. */
  readonly split?: Split
  /** True if the routes differ, and are paired only because the first may overwrite a write of the second. */
  readonly isOverwrite?: boolean
  /** True for a refusal that is probably not a race, such as a failed check of a role. It is searched last. */
  readonly isUnlikely?: boolean
}

const EXAMPLES_MAX = 8

/** One occurrence of a conflict in a pair of branches. The sightings with the same id are merged into a `Conflict`. */
interface Sighting extends Omit<Conflict, 'examples' | 'routes'> {
  readonly examples: () => readonly Example[]
}

/** The most rival routes to search for one write that may overwrite them. One fix protects against all rivals. */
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
      // `anyRow` has no keys, and so omits the case in which one call uses the row that the other has inserted. Two
      // calls of one test, with their real keys, show that case.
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

/**
 * Counts the pairs of different routes that have conflicting statements, but are not among the examples of `searched`.
 */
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
 * For each write that can overwrite the writes of other routes, keeps the sightings of up to `RIVALS_MAX` such routes.
 * Prefers routes that change different columns.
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
 * Pairs each refusal with its cause. A refused call has stopped before its writes, so the recording does not show where
 * to interrupt it. These sightings therefore have no `split`, and the search finds the points itself.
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
  // If two routes conflict but have no example, the conflict stays, so that the report can list it as a gap in the
  // tests. A single route may simply have been called only once, so its conflict is dropped.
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
