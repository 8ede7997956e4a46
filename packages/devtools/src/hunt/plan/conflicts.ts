/**
 * Lists the conflicts between the recorded statements. Pure. See docs/design/hunt.md.
 *
 * SQL text cannot prove that a lock works, because the locked row may not exist. A lock therefore only makes a
 * conflict less suspicious, and the search decides whether there is a race.
 *
 * Most tests create their own rows, so two different calls conflict by their tables and columns, whatever their keys.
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
  meetingsOf,
  neighboursOf,
  refusalsOf,
  withOtherUser,
} from './examples.ts'
import type { ConflictNames, Relation } from './names.ts'
import { type Split, splitsOf } from './splits.ts'
import { onAnyRow, type Use, usesOf } from './uses.ts'

/** What a conflict looks like, the most suspicious first. */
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
  /** The calls with which to search it, the most promising first. One that shows the conflict is enough. */
  readonly examples: readonly Example[]
  /** The statements that an example must send, and the table in which its calls must use a common row. */
  readonly split?: Split
}

const EXAMPLES_MAX = 8

interface Sighting extends Omit<Conflict, 'examples' | 'routes'> {
  readonly examples: () => readonly Example[]
}

/** Returns each conflict once, the most suspicious first. */
export function conflictsOf(calls: readonly RecordedCall[], names: ConflictNames): Conflict[] {
  const branches = branchesOf(calls)
  const anyRow = new Map(branches.map(([call]) => [call, onAnyRow(usesOf(call))]))
  const sighted = (
    relation: Relation,
    [a, b]: Example,
    examples: () => readonly Example[],
    usesIn: (call: RecordedCall) => readonly Use[] = usesOf,
  ): Sighting[] => {
    if (isSerializable(a) && isSerializable(b)) return []
    const [own, pair] = [usesIn(a), [a.name, b.name] as const]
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
  const together = branches.flatMap((one: Branch, at) =>
    branches.slice(at).flatMap((other) => {
      let known: Example[] | undefined
      const examples = () => (known ??= meetingsOf(one, other, calls))
      const both = ([a, b]: Example, usesIn?: (call: RecordedCall) => readonly Use[]) => [
        ...sighted('two calls', [a, b], examples, usesIn),
        ...sighted('two calls', [b, a], examples, usesIn),
      ]
      // Only the keys show that one call has made the row of the other.
      const near = neighboursOf(one, other)
      return [...both([one[0], other[0]], (call) => anyRow.get(call) ?? []), ...(near ? both(near) : [])]
    }),
  )
  const all = [...grouped([...refusalSightings(calls), ...alone, ...together], ({ id }) => id).values()]
  // Each example costs its serial runs. So prefer one that is needed anyway, and then one with many conflicts.
  const worth = new Map<Sighting['examples'], number>()
  for (const examples of all.flatMap((same) => [...new Set(same.map((one) => one.examples))]))
    worth.set(examples, (worth.get(examples) ?? 0) + 1)
  return all
    .sort((a, b) => a.length - b.length)
    .flatMap((same) => {
      const conflict = merged(
        same.sort((a, b) => (worth.get(b.examples) ?? 0) - (worth.get(a.examples) ?? 0)),
      )
      const chosen = same.find((one) => one.examples().includes(conflict?.examples[0] as Example))
      if (chosen !== undefined) worth.set(chosen.examples, (worth.get(chosen.examples) ?? 0) + all.length)
      return conflict ?? []
    })
    .sort(bySuspicion)
}

export function bySuspicion(a: Pick<Conflict, 'suspicion'>, b: Pick<Conflict, 'suspicion'>): number {
  return SUSPICIONS.indexOf(a.suspicion) - SUSPICIONS.indexOf(b.suspicion)
}

/** A refused call has not shown its writes, so only a search can tell where to interrupt it. */
function refusalSightings(calls: readonly RecordedCall[]): Sighting[] {
  return refusalsOf(calls).map((example) => ({
    id: digest(['refusal', ...example.map(({ name }) => name), pathOf(example[1])]),
    relation: 'refusal',
    suspicion: 'refusal',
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
  // Two routes without an example are a gap. One route may simply have no second call.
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
