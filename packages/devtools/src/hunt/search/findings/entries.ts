/**
 * Groups findings into the entries of a report: one for each route and fix. Pure.
 *
 * Code that several routes share, such as a middleware, stands in for its routes. An entry shows its most harmful
 * finding, and the id of that finding accepts the whole entry. If a later hunt finds something worse, the entry
 * fails again under the new id.
 */
import { byHarm } from '../../../race/oracle/harm.ts'
import { grouped } from '../../record/calls.ts'
import type { Accepted } from './accepted.ts'
import type { HuntFinding } from './finding.ts'
import { byRank, isNote } from './rank.ts'

/** Only `race` and `half done` make the command fail. */
export type Standing = 'race' | 'half done' | 'accepted' | 'note'

export interface Entry {
  readonly standing: Standing
  /** The most harmful finding, with the routes of the others. */
  readonly finding: HuntFinding
  /** The ids of all its findings. */
  readonly ids: readonly string[]
}

export function fails({ standing }: Pick<Entry, 'standing'>): boolean {
  return standing === 'race' || standing === 'half done'
}

/** Returns the entries, the most harmful first. A finding may occur several times in `findings`. */
export function entriesOf(findings: readonly HuntFinding[], accepted: Accepted): Entry[] {
  const byOwner = grouped([...grouped(findings, ({ cause }) => cause.code).values()], (same) => {
    const [route, ...others] = new Set(same.flatMap(({ cause }) => cause.routes))
    return others.length === 0 ? `route ${route}` : `code ${same[0]?.cause.code}`
  })
  return [...byOwner.values()]
    .flatMap((owned) => byFix(owned.flat()))
    .map((same) => entryOf(same, accepted))
    .sort((a, b) => bySeverity(a.finding, b.finding))
}

/**
 * Shows all failing entries in which a duplicate key ends in a server error as one entry, whose finding lists the others in
 * `alike`. Each keeps its id and its race file, so accepting them does not accept the same fault in a later route.
 */
export function withAlikeJoined(entries: readonly Entry[]): Entry[] {
  const [first, ...others] = entries.filter((one) => fails(one) && one.finding.cause.isDuplicateKey)
  if (first === undefined || others.length === 0) return [...entries]
  const alike = others.map(({ finding }) => finding)
  const routes = [first.finding, ...alike].flatMap(({ pair, otherRoutes }) => [...pair, ...otherRoutes])
  const otherRoutes = [...new Set(routes)].filter((route) => !first.finding.pair.includes(route))
  const joined: Entry = {
    standing: first.standing,
    finding: { ...first.finding, otherRoutes, alike },
    ids: [first, ...others].flatMap(({ ids }) => ids),
  }
  return entries.filter((one) => !others.includes(one)).map((one) => (one === first ? joined : one))
}

/** Joins the findings that have a target in common. */
function byFix(findings: readonly HuntFinding[]): HuntFinding[][] {
  let groups: HuntFinding[][] = []
  for (const finding of findings) {
    const overlaps = (group: readonly HuntFinding[]) =>
      group.some(({ cause }) => cause.targets.some((target) => finding.cause.targets.includes(target)))
    groups = [...groups.filter((group) => !overlaps(group)), [...groups.filter(overlaps).flat(), finding]]
  }
  return groups
}

function entryOf(same: readonly HuntFinding[], accepted: Accepted): Entry {
  const [worst] = same.toSorted(
    (a, b) =>
      bySeverity(a, b) ||
      b.cause.extent - a.cause.extent ||
      Number(accepted.has(b.id)) - Number(accepted.has(a.id)) ||
      Number(b.file !== undefined) - Number(a.file !== undefined),
  ) as [HuntFinding]
  const routes = new Set(same.flatMap(({ pair, otherRoutes }) => [...pair, ...otherRoutes]))
  return {
    standing: standingOf(worst, accepted),
    finding: { ...worst, otherRoutes: [...routes].filter((route) => !worst.pair.includes(route)) },
    ids: [...new Set(same.map(({ id }) => id))],
  }
}

function standingOf({ id, rank }: HuntFinding, accepted: Accepted): Standing {
  if (accepted.has(id)) return 'accepted'
  if (rank === 'half done') return rank
  return isNote(rank) ? 'note' : 'race'
}

function bySeverity(a: HuntFinding, b: HuntFinding): number {
  return byRank(a.rank, b.rank) || byHarm(a.harm, b.harm)
}
