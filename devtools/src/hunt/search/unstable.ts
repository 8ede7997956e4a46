/**
 * Finds the fields that randomly take one of a few values, such as the group of an A/B test, so that the search can
 * ignore them. It cannot seed the random numbers of another process, and two serial runs are too few to see such a
 * field vary.
 *
 * A *place* is the path of such a field in a table or a response.
 */
import { learnNoise } from '../../race/oracle/learn-noise.ts'
import { Noise, type Snapshot } from '../../race/oracle/noise.ts'
import { mapLeaves } from '../../race/oracle/value-tree.ts'
import type { Race } from '../../race/race.ts'
import { withRuns } from './runs.ts'

const RUNS = 20
/** The runs last at least this long, so that a value that depends on the current second is seen to vary. */
const SPAN_MS = 1_100
export const RESPONSE = 'response'

/**
 * Finds the fields that vary by chance, by running both serial orders many times. Omits timestamps and values that
 * never repeat, such as UUIDs, because the usual comparison (`Noise`) already handles them.
 * @param hasOutside true if calls to outside services are allowed. A fake service may return a counter, such as an
 *   invoice number, so numbers that never repeat are then included.
 */
export function unstablePlaces(race: Race, hasOutside: boolean): Promise<string[]> {
  return withRuns(race, async (run) => {
    const orders: [Snapshot[], Snapshot[]] = [[], []]
    for (
      let count = 0, endMs = performance.now() + SPAN_MS;
      count < RUNS || performance.now() < endMs;
      count += 1
    )
      orders[count % 2]?.push((await run(count % 2 === 0 ? [0, 1] : [1, 0])).snapshot)
    return orders.flatMap((snapshots) => {
      const [first] = snapshots as [Snapshot]
      const times = snapshots
        .flatMap((other) => learnNoise(new Noise(), first, other, ['A', 'B']).differences)
        .flatMap(({ kind, path }) => (kind === 'time' ? path.replace(/^returned by task \d/, RESPONSE) : []))
      const runs = snapshots.map(leavesOf)
      return [...new Set(runs.flatMap((leaves) => [...leaves.keys()]))].filter((path) => {
        const { size } = new Set(runs.map((leaves) => String(leaves.get(path)?.sort())))
        const isCounter = hasOutside && runs[0]?.get(path)?.every((leaf) => /^\d+$/.test(leaf))
        return (
          size > 1 &&
          (size < runs.length || isCounter) &&
          !times.includes(path) &&
          path !== `${RESPONSE}.status`
        )
      })
    })
  })
}

function leavesOf({ rows, returned }: Snapshot): Map<string, string[]> {
  const leaves = new Map<string, string[]>()
  const note = (leaf: unknown, path: string): unknown => {
    if (!path.endsWith(' keys') && !leaves.get(path)?.push(String(leaf))) leaves.set(path, [String(leaf)])
    return leaf
  }
  for (const { t, r } of rows) {
    note('row', t) // A whole table is a place too, if the number of its rows varies.
    mapLeaves(r, t, note)
  }
  for (const one of returned) mapLeaves(one?.value, RESPONSE, note)
  return leaves
}

export function withoutPlaces<T>(value: T, root: string, places: ReadonlySet<string>): T {
  return places.size === 0
    ? value
    : (mapLeaves(value, root, (leaf, path) => (places.has(path) ? null : leaf)) as T)
}
