/**
 * Decides which *drawn values*, the results of `s.id()` and `s.random()`, stay the same after an operator's
 * retry. Uses no clock and no I/O.
 *
 * A value is a hash of a seed, the path of its branch and its number in that branch. The seed is the saga's
 * identity, which each retry replaces. If a retry kept every value, a refunded payment would be made again
 * with its old id, and ignored as a duplicate. If it kept none, a *kept* call (one whose result survives the
 * retry) could have stored an id that differs from the one that the code now sees.
 *
 * The rule: **a value stays only if a kept call may have used it.** A call can use the earlier values of its
 * own branch and of the branches around it, and those of a finished `s.all` or `s.race` in these branches. A
 * wait, such as a sleep, preserves random numbers but not ids: it cannot use an id, but the code may have
 * used a random number to decide whether to wait.
 *
 * Each retry appends an entry to the journal row `#seeds`: the identity that it replaces, and the values that
 * stay. As long as each retry keeps a value, its seed remains the identity under which it was first
 * generated.
 */
import { type CallKind, type CallRow, markerRow } from './rows.ts'

export type Drawn = 'id' | 'random'

/**
 * One entry of the row `#seeds`. `identity` is the saga's identity before a retry. `id` and `random` say
 * which results of `s.id()` and `s.random()` that retry has kept.
 */
export interface KeptDraws extends Readonly<Record<Drawn, Prefix>> {
  readonly identity: string
}

interface Prefix {
  /** For the path of each branch, how many of its first generated values stay the same after the retry. */
  readonly counts: Readonly<Record<string, number>>
  /**
   * The names of the calls of `s.all` and `s.race` in whose branches all generated values stay the same after
   * the retry.
   */
  readonly groups: readonly string[]
}

export function readKeptDraws(calls: readonly CallRow[]): KeptDraws[] {
  return JSON.parse(calls.find(({ kind }) => kind === 'seeds')?.result ?? '[]')
}

/**
 * Returns the seed for a result of `s.id()` or `s.random()` that an operator's retry has kept, which is the
 * saga's identity before that retry. Returns undefined if the value is new since the latest retry.
 */
export function seedOf(
  retries: readonly KeptDraws[],
  what: Drawn,
  path: string,
  number: number,
): string | undefined {
  const stays = ({ counts, groups }: Prefix): boolean =>
    number <= (counts[path] ?? 0) || groups.some((step) => path.startsWith(`${step}/`))
  return retries[retries.findLastIndex((retry) => !stays(retry[what])) + 1]?.identity
}

/**
 * Returns the row `#seeds` for a retry that keeps the rows `kept` out of `calls`. Returns undefined if no
 * value stays.
 */
export function keepDraws(
  identity: string,
  calls: readonly CallRow[],
  kept: readonly CallRow[],
): CallRow | undefined {
  const retry = { identity, id: prefixOf(calls, kept.filter(mayUseIds)), random: prefixOf(calls, kept) }
  if (isEmpty(retry.random)) return undefined
  return markerRow('seeds', JSON.stringify([...readKeptDraws(calls), retry]), 0, calls[0]?.beganAtMs ?? 0)
}

const CANNOT_USE_IDS: ReadonlySet<CallKind> = new Set([
  'sleep',
  'receive',
  'all',
  'race',
  'patch',
  'confirm',
  'seeds',
])

export function mayUseIds({ kind }: CallRow): boolean {
  return !CANNOT_USE_IDS.has(kind)
}

/**
 * True if the latest retry keeps a result of `s.id()` that this call can see: one from the call's own branch,
 * or from a branch around it. If the code has drawn a newer id before the call, the call is taken to use that one.
 */
export function seesKeptIds(seeds: CallRow | undefined, row: CallRow): boolean {
  const { counts = {} } = readKeptDraws(seeds ? [seeds] : []).at(-1)?.id ?? {}
  if (row.idsDrawn > (counts[pathOf(row)] ?? 0)) return false
  return Object.keys(counts).some((path) => row.position.startsWith(path))
}

function prefixOf(calls: readonly CallRow[], users: readonly CallRow[]): Prefix {
  const groups = new Map(
    calls.flatMap((row) => (row.kind === 'all' || row.kind === 'race' ? [[row.step, row]] : [])),
  )
  const counts: Record<string, number> = {}
  /**
   * `users` are the calls that survive the retry and may have used a generated value. For each branch,
   * `received` has the number of the last outcome that the code had received when it made such a call in that
   * branch or a nested one.
   */
  const received = new Map<string, number>()
  for (const user of users)
    for (let row: CallRow | undefined = user; row !== undefined; row = groups.get(groupOf(pathOf(row)))) {
      const path = pathOf(row)
      if (row.idsDrawn > (counts[path] ?? 0)) counts[path] = row.idsDrawn
      received.set(path, Math.max(received.get(path) ?? 0, user.madeAfter))
    }
  const finished = [...groups.values()].filter(
    (group) => group.deliveryOrder > 0 && group.deliveryOrder <= (received.get(pathOf(group)) ?? 0),
  )
  return { counts, groups: finished.map(({ step }) => step) }
}

function isEmpty({ counts, groups }: Prefix): boolean {
  return Object.keys(counts).length + groups.length === 0
}

function pathOf({ position }: CallRow): string {
  return position.slice(0, position.lastIndexOf('/') + 1)
}

/** Returns `book` for the branch `book/flight/`. */
function groupOf(path: string): string {
  return path.split('/').slice(0, -2).join('/')
}
