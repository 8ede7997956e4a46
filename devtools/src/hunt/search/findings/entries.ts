/**
 * Groups findings into the *entries* of a report. An entry has the findings of one route that need the same fix. Pure.
 *
 * If several routes share the racing code, such as a middleware, its findings are grouped by that code and not by
 * route. An entry shows its most harmful finding, and the user accepts the whole entry by the id of that finding. If a
 * later hunt finds something worse, the entry fails again under the new id.
 */
import { byHarm } from '../../../race/oracle/harm.ts'
import { grouped } from '../../record/calls.ts'
import type { Accepted } from './accepted.ts'
import type { HuntFinding } from './finding.ts'
import { byRank, isNote } from './rank.ts'

/** How an entry affects the result of the hunt. Only `race` and `half done` make the command fail. */
export type Standing = 'race' | 'half done' | 'accepted' | 'note'

export interface Entry {
  readonly standing: Standing
  /** The entry's most harmful finding. Its `otherRoutes` include the routes of the entry's other findings. */
  readonly finding: HuntFinding
  /** The ids of all findings of the entry. */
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
    .map((same) => entryOf(same, findings, accepted))
    .sort((a, b) => bySeverity(a.finding, b.finding))
}

/**
 * Merges the report's failures that leave the same database error unhandled, such as a unique violation in five routes.
 * The first finding then lists the others in `alike`.
 *
 * This only affects the display. Each finding keeps its own id and race file, so accepting these five does not hide the
 * same fault in a sixth route.
 */
export function withAlikeJoined(entries: readonly Entry[]): Entry[] {
  return entries.flatMap((entry) => {
    const { unhandledError } = entry.finding.cause
    if (!fails(entry) || unhandledError === undefined) return entry
    const [first, ...others] = entries.filter(
      (one) => fails(one) && one.finding.cause.unhandledError === unhandledError,
    )
    return entry === first ? joined(first, others) : []
  })
}

function joined(first: Entry, others: readonly Entry[]): Entry {
  if (others.length === 0) return first
  const alike = others.map(({ finding }) => finding)
  const routes = [first.finding, ...alike].flatMap(({ pair, otherRoutes }) => [...pair, ...otherRoutes])
  const otherRoutes = [...new Set(routes)].filter((route) => !first.finding.pair.includes(route))
  return {
    standing: first.standing,
    finding: { ...first.finding, otherRoutes, alike },
    ids: [first, ...others].flatMap(({ ids }) => ids),
  }
}

/** Groups the findings that one fix would remove: those with a table or key in common in `cause.targets`. */
function byFix(findings: readonly HuntFinding[]): HuntFinding[][] {
  let groups: HuntFinding[][] = []
  for (const finding of findings) {
    const overlaps = (group: readonly HuntFinding[]) =>
      group.some(({ cause }) => cause.targets.some((target) => finding.cause.targets.includes(target)))
    groups = [...groups.filter((group) => !overlaps(group)), [...groups.filter(overlaps).flat(), finding]]
  }
  return groups
}

function entryOf(same: readonly HuntFinding[], all: readonly HuntFinding[], accepted: Accepted): Entry {
  const [worst] = same.toSorted(
    (a, b) =>
      bySeverity(a, b) ||
      b.cause.extent - a.cause.extent ||
      Number(accepted.has(b.id)) - Number(accepted.has(a.id)) ||
      Number(b.file !== undefined) - Number(a.file !== undefined),
  ) as [HuntFinding]
  const routes = new Set(same.flatMap(({ pair, otherRoutes }) => [...pair, ...otherRoutes]))
  // Routes that share the racing code are normally listed under one entry. But an anonymous function has no name to
  // group by, so each of its routes gets a separate entry. Avoid listing those routes twice.
  const shownElsewhere = all
    .filter((one) => !same.includes(one) && one.rank === worst.rank)
    .filter((one) => one.cause.targets.some((target) => worst.cause.targets.includes(target)))
    .flatMap(({ pair, otherRoutes }) => [...pair, ...otherRoutes])
  const sharing = [...new Set(same.flatMap((one) => one.cause.routes))]
  const cause = {
    ...worst.cause,
    routes: sharing.filter((one) => routes.has(one) || !shownElsewhere.includes(one)),
  }
  return {
    standing: standingOf(worst, accepted),
    finding: { ...worst, cause, otherRoutes: [...routes].filter((route) => !worst.pair.includes(route)) },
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
