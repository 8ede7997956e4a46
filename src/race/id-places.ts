/**
 * Learns to which places the tasks copy generated ids, for a database whose ids resemble other numbers.
 *
 * Each serial order runs once more with *shifted* ids, which are high and differ from table to table. A place at which such an id
 * appears holds ids of that table: a column, a field, an item of a list, or one number in a text. In all other runs, a number at
 * that place is marked if the tasks created a row with that id.
 *
 * One place may hold ids of several tables and other numbers too, as the values of a table of settings do. The most similar row
 * of the shifted runs then decides.
 */
import { jsonWithin } from './leaves.ts'
import { isMarked, mark } from './marks.ts'
import type { Snapshot } from './noise.ts'

/** Below 2^31, so that code for 32-bit ids works. */
export const SHIFTED_MIN = 1_100_000_000

/** The ids of the rows that the tasks created, by table. */
export type CreatedIds = ReadonlyMap<string, ReadonlySet<string>>

/** The numbers that the shifted runs had at each place that holds ids. */
export type IdPlaces = ReadonlyMap<string, readonly Example[]>

interface Example {
  /** Undefined if the number is not a generated id. */
  readonly table: string | undefined
  /** The words of the same row or returned value, by place. */
  readonly words: Words
}

type Words = ReadonlyMap<string, string>

/** `usual` are runs of the same orders as `shifted`, with the usual ids. Pure. */
export function learnIdPlaces(shifted: readonly Snapshot[], usual: readonly Snapshot[]): IdPlaces {
  const places = new Map<string, Example[]>()
  for (const snapshot of shifted) {
    mapNumbers(snapshot, (number, place, words) => {
      const [table] = Number(number) >= SHIFTED_MIN ? tablesWith(snapshot, number) : []
      // Other numbers matter only if they can be mistaken for an id.
      if (table === undefined && !usual.some((run) => tablesWith(run, number).length > 0)) return undefined
      if (!places.has(place)) places.set(place, [])
      places.get(place)?.push({ table, words: words() })
      return undefined
    })
  }
  return new Map([...places].filter(([, examples]) => examples.some(({ table }) => table !== undefined)))
}

/** Marks the ids at the learned places. Pure. */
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

/** Of equally similar examples, one without an id wins, because a number that is marked by mistake can hide a race. */
function nearestTable(examples: readonly Example[], place: string, words: Words): string | undefined {
  if (examples.every(({ table }) => table === examples[0]?.table)) return examples[0]?.table
  let best = { table: undefined as string | undefined, shared: -1 }
  for (const { table, words: known } of examples) {
    const shared = [...words].filter(([at, word]) => at !== place && known.get(at) === word).length
    if (shared > best.shared || (shared === best.shared && table === undefined)) best = { table, shared }
  }
  return best.table
}

/** Replaces each whole number for which `change` returns a text. `change` gets the number without leading zeros. */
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

/** Unlike in `mapLeaves`, each item of a list has its own place: `[id, count]` holds one id. */
function mapWords(value: unknown, path: string, change: (word: string, place: string) => string): unknown {
  const tree = typeof value === 'string' ? (jsonWithin(value) ?? value) : value
  if (Array.isArray(tree)) return tree.map((item, at) => mapWords(item, `${path}[${at}]`, change))
  if (typeof tree === 'object' && tree !== null) {
    // A field is known by its position, because its name may contain an id.
    return Object.fromEntries(
      Object.entries(tree).map(([name, item], at) => {
        const place = `${path}.${/\d/.test(name) ? at : name}`
        return [mapWords(name, `${place} key`, change), mapWords(item, place, change)]
      }),
    )
  }
  if ((typeof tree !== 'string' && typeof tree !== 'number') || isMarked(String(tree))) return tree
  // Parts are counted within each word, so that the digits of a random token do not move the places after it.
  let wordAt = 0
  const changed = String(tree).replace(/[\p{L}\d]+/gu, (word) => {
    let partAt = 0
    wordAt += 1
    return word.replace(/\d+|\D+/g, (part) => change(part, `${path}\n${wordAt}.${partAt++}`))
  })
  return changed === String(tree) ? tree : changed
}
