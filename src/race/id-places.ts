/**
 * Learns where the tasks copy generated ids. This is needed on SQLite, whose ids look like other numbers.
 *
 * Each serial order runs once more with *shifted* ids: every table gets its own range of very high ids.
 * Suppose that a shifted id of `orders` appears in `log.ref`. In normal runs, a number in `log.ref` then
 * counts as an id if it matches a new order. Such a *place* can be a column, a field, a list item or a number
 * in a text.
 *
 * A place may mix ids and other numbers, like the value column of a settings table. To classify a number
 * there, we look at the most similar row of the shifted runs.
 */

import { isMarked, mark } from './generated-value-names.ts'
import type { Snapshot } from './noise.ts'
import { jsonWithin } from './value-tree.ts'

/** The lowest shifted id. It is below 2^31, so that code that expects 32-bit ids still works. */
export const SHIFTED_MIN = 1_100_000_000

/** The ids of the rows that the tasks created, by table. */
export type CreatedIds = ReadonlyMap<string, ReadonlySet<string>>

/** The columns, fields and words that hold ids, each with examples from the runs with high ids. */
export type IdPlaces = ReadonlyMap<string, readonly Example[]>

interface Example {
  /** The table that generated this id. Undefined if the number is not a generated id. */
  readonly table: string | undefined
  /** The words of the surrounding row or result, by position. Used to find the most similar example. */
  readonly words: Words
}

type Words = ReadonlyMap<string, string>

/**
 * Finds the columns, fields and words that hold ids. `shifted` contains runs with very high ids. `usual`
 * contains runs of the same serial orders with normal ids.
 */
export function learnIdPlaces(shifted: readonly Snapshot[], usual: readonly Snapshot[]): IdPlaces {
  const places = new Map<string, Example[]>()
  for (const snapshot of shifted) {
    mapNumbers(snapshot, (number, place, words) => {
      const [table] = Number(number) >= SHIFTED_MIN ? tablesWith(snapshot, number) : []
      // Keep an ordinary number as a counterexample only if it could be mistaken for an id in a normal run.
      if (table === undefined && !usual.some((run) => tablesWith(run, number).length > 0)) return undefined
      if (!places.has(place)) places.set(place, [])
      places.get(place)?.push({ table, words: words() })
      return undefined
    })
  }
  return new Map([...places].filter(([, examples]) => examples.some(({ table }) => table !== undefined)))
}

/** Returns a copy of the snapshot in which the ids at the learned places are marked. */
export function markIdPlaces(snapshot: Snapshot, places: IdPlaces): Snapshot {
  if (places.size === 0) return snapshot
  return mapNumbers(snapshot, (number, place, words) => {
    const examples = places.get(place)
    if (examples === undefined) return undefined
    const tables = tablesWith(snapshot, number)
    if (tables.length === 0) return undefined
    const table = nearestTable(examples, place, words())
    return table !== undefined && tables.includes(table) ? markId(table, number) : undefined
  })
}

export function markId(table: string, id: unknown): string {
  return mark(`${table}=${String(id)}`)
}

function tablesWith({ created }: Snapshot, id: string): string[] {
  return [...(created ?? [])].filter(([, ids]) => ids.has(id)).map(([table]) => table)
}

/**
 * Decides which table an id belongs to, using the most similar example. In a tie, the answer "not an id"
 * (undefined) wins, because mistaking a number for an id can hide a race.
 */
function nearestTable(examples: readonly Example[], place: string, words: Words): string | undefined {
  if (examples.every(({ table }) => table === examples[0]?.table)) return examples[0]?.table
  let best = { table: undefined as string | undefined, shared: -1 }
  for (const { table, words: known } of examples) {
    const shared = [...words].filter(([at, word]) => at !== place && known.get(at) === word).length
    if (shared > best.shared || (shared === best.shared && table === undefined)) best = { table, shared }
  }
  return best.table
}

/**
 * Calls `change` for each integer in the snapshot, after removing leading zeros. If `change` returns a
 * string, that string replaces the integer.
 */
function mapNumbers(
  snapshot: Snapshot,
  change: (number: string, place: string, words: () => Words) => string | undefined,
): Snapshot {
  const map = <T>(tree: T, path: string): T => {
    let words: Words | undefined
    const wordsOnce = (): Words => (words ??= wordsOf(tree, path))
    return mapWords(tree, path, (word, place) =>
      /^\d/.test(word) ? (change(word.replace(/^0+(?=\d)/, ''), place, wordsOnce) ?? word) : word,
    ) as T
  }
  return {
    ...snapshot,
    rows: snapshot.rows.map(({ t, r }) => ({ t, r: map(r, t) })),
    returned: map(snapshot.returned, '\nreturned'),
    errors: map(snapshot.errors, '\nerrors'),
  }
}

function wordsOf(tree: unknown, path: string): Words {
  const words = new Map<string, string>()
  mapWords(tree, path, (word, place) => {
    words.set(place, word)
    return word
  })
  return words
}

/**
 * Applies `change` to each word of a value. Each list item gets its own path, because a list can mix ids with
 * other numbers, as in `[id, count]`.
 */
function mapWords(value: unknown, path: string, change: (word: string, place: string) => string): unknown {
  const tree = typeof value === 'string' ? (jsonWithin(value) ?? value) : value
  if (Array.isArray(tree)) return tree.map((item, at) => mapWords(item, `${path}[${at}]`, change))
  if (typeof tree === 'object' && tree !== null) {
    // A field name with digits may contain an id, so such a field is identified by its position.
    return Object.fromEntries(
      Object.entries(tree).map(([name, item], at) => {
        const place = `${path}.${/\d/.test(name) ? at : name}`
        return [mapWords(name, `${place} key`, change), mapWords(item, place, change)]
      }),
    )
  }
  if ((typeof tree !== 'string' && typeof tree !== 'number') || isMarked(String(tree))) return tree
  // Number the parts within each word: in `order ab12`, the position of `12` is 2.1. With a single counter, a
  // random token would shift the positions of all later words.
  let wordAt = 0
  const changed = String(tree).replace(/[\p{L}\d]+/gu, (word) => {
    let partAt = 0
    wordAt += 1
    return word.replace(/\d+|\D+/g, (part) => change(part, `${path}\n${wordAt}.${partAt++}`))
  })
  return changed === String(tree) ? tree : changed
}
