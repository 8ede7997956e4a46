/**
 * Separates the effects of the tasks from the effects of randomness and time.
 *
 * Two runs of the same serial order differ only in random numbers, clocks and generated ids. Every place
 * where they differ is therefore *noisy*. A place is a column, a field of a returned value, or one word of a
 * text. `learn-noise.ts` learns these places from the serial orders and never guesses them from names.
 *
 * Ignoring noisy values would hide races, so they are normalized instead:
 * - A timestamp becomes an offset from the run (`now + 1 d`). A subscription that was extended twice still
 *   differs from one that was extended once.
 * - A random value or an id gets a name that depends on where it occurs. Two equal ids stay equal.
 * - Only measurements, such as durations, are ignored.
 */

import { isMarked, mark, nameMarks, unmarked } from './generated-value-names.ts'
import type { RunOutcome, SnapshotRow } from './outcome.ts'
import { distanceText, type Period } from './timestamps.ts'
import { type Leaf, mapLeaves } from './value-tree.ts'

/**
 * The rows and task results after one run. Generated ids are marked, but timestamps and random values are not
 * yet normalized.
 */
export interface Snapshot {
  readonly rows: readonly SnapshotRow[]
  /** The value that each task returned, or undefined if the task failed. */
  readonly returned: readonly ({ readonly value: unknown } | undefined)[]
  readonly errors: readonly (string | undefined)[]
  readonly period: Period
}

/** `time` is a timestamp, `chance` is a random value, and `measured` is a measurement that is ignored. */
export type NoiseKind = 'time' | 'chance' | 'measured'

/** The fields from which a `Noise` can be copied. */
export interface NoiseData {
  readonly kinds: ReadonlyMap<string, NoiseKind>
  readonly constants: ReadonlySet<string>
}

/**
 * Records which values depend on randomness or time. It tracks single words, because often only part of a text varies,
 * such as the last word of `paid at 12:00:01`.
 *
 * Each key has two parts: the path of the column or field, and the word's position. In the example, the position is
 * `3.2`: three words, index 2.
 */
export class Noise implements NoiseData {
  readonly kinds: Map<string, NoiseKind>
  /** Exceptions that are compared literally, such as a fixed date in a column of varying timestamps. */
  readonly constants: Set<string>
  readonly #paths: Set<string>

  constructor({ kinds = new Map(), constants = new Set() }: Partial<NoiseData> = {}) {
    this.kinds = new Map(kinds)
    this.constants = new Set(constants)
    this.#paths = new Set([...this.kinds.keys()].map((key) => key.split('\n')[0] as string))
  }

  at(path: string): boolean {
    return this.#paths.has(path)
  }

  /** Records that a word of this column or field varies. Returns false if nothing new was recorded. */
  learn(path: string, word: string, kind: NoiseKind): boolean {
    const key = `${path}\n${word}`
    if (this.kinds.get(key) === kind) return false
    this.kinds.set(key, kind)
    this.#paths.add(path)
    return true
  }

  /** True if any compared value depends on the clock. */
  get hasTime(): boolean {
    return [...this.kinds.values()].includes('time')
  }
}

/**
 * Matches one word. A word is a marked generated value, a timestamp, a time of day, a prefix such as `INV-`
 * in `INV-1767225600000`, a number with a fraction, or a sequence of letters, digits and hyphens.
 */
export const WORD = new RegExp(
  [
    /\uE000[^\uE001]*\uE001/u,
    /\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:\s?(?:Z|[+-]\d\d(?::?\d\d)?)(?!\d))?)?(?![\w-])/u,
    /\d\d:\d\d:\d\d(?:\.\d+)?/u,
    /\p{L}+[_-](?=\d{13}\b)/u,
    /-?\d+\.\d+(?![\p{L}\p{N}_-]{3})/u,
    /[\p{L}\p{N}_-]+/u,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gu',
)
/** Used instead of a word's position if the whole text varies between runs. */
export const WHOLE_TEXT = 'all'
/** The minimum length for recognizing copies of a random value. Shorter values could match by accident. */
const DISTINCTIVE_LENGTH = 6

/** Returns the outcome of a run, with timestamps, random values and measurements normalized. */
export function outcomeOf(snapshot: Snapshot, noise: Noise): RunOutcome {
  const { rows, values, errors } = normalizeSnapshot(snapshot, noise)
  return { rows: [...rows].sort().join('\n'), values, errors }
}

interface NormalizedSnapshot {
  /** One line per row, in the order of the snapshot. */
  readonly rows: readonly string[]
  readonly values: readonly (string | undefined)[]
  readonly errors: readonly (string | undefined)[]
}

export function normalizeSnapshot(
  { rows, returned, errors, period }: Snapshot,
  noise: Noise,
): NormalizedSnapshot {
  const randomWords = new Set<string>()
  const normalize = (leaf: Leaf, path: string): unknown =>
    normalizeLeaf(leaf, path, noise, period, randomWords)
  let trees = [
    ...rows.map(({ t, r }) => mapLeaves(r, t, normalize)),
    ...returned.map((one, task) => one && mapLeaves(one.value, taskResultPath(task), normalize)),
    ...errors.map((error, task) => error && normalize(error, taskErrorPath(task))),
  ]
  // A random value may have been copied elsewhere, such as a token into an email. Mark those copies as random too.
  if (randomWords.size > 0)
    trees = trees.map((tree) => mapLeaves(tree, '', (leaf) => marked(leaf, randomWords)))
  const lines = nameMarks(
    trees.map((tree, at) =>
      at < rows.length ? `${rows[at]?.t} ${JSON.stringify(tree)}` : (JSON.stringify(tree) ?? 'undefined'),
    ),
  )
  const resultLines = lines.slice(rows.length)
  return {
    rows: lines.slice(0, rows.length),
    values: returned.map((one, task) => (one === undefined ? undefined : resultLines[task])),
    errors: errors.map((error, task) =>
      error === undefined ? undefined : (JSON.parse(resultLines[returned.length + task] as string) as string),
    ),
  }
}

export const taskResultPath = (task: number): string => `returned by task ${task}`
export const taskErrorPath = (task: number): string => `error of task ${task}`

function normalizeLeaf(
  leaf: Leaf,
  path: string,
  noise: Noise,
  period: Period,
  randomWords: Set<string>,
): unknown {
  if (!noise.at(path) || leaf === null || leaf === undefined || typeof leaf === 'boolean') return leaf
  const text = String(leaf)
  const replace = (word: string, place: string): string => {
    const kind = noise.kinds.get(`${path}\n${place}`)
    if (kind === 'measured' && /^-?\d/.test(word)) return '<measured>'
    if (kind === undefined || noise.constants.has(`${path}\n${place}\n${word}`)) return word
    // A generated id is already marked. If it is part of a text that is random as a whole, such as a URL with an id
    // and a token, mark the whole text instead.
    if (isMarked(word)) return place === WHOLE_TEXT ? mark(unmarked(word)) : word
    const distance = kind === 'time' ? distanceText(word, period) : undefined
    if (distance !== undefined) return `<${distance}>`
    if (word.length >= DISTINCTIVE_LENGTH) randomWords.add(word)
    return mark(word)
  }
  if (noise.kinds.has(`${path}\n${WHOLE_TEXT}`)) return replace(text, WHOLE_TEXT)
  const count = text.match(WORD)?.length ?? 0
  let at = 0
  const changed = text.replace(WORD, (word) => replace(word, `${count}.${at++}`))
  return changed === text ? leaf : changed
}

function marked(leaf: Leaf, randomWords: ReadonlySet<string>): unknown {
  if (typeof leaf !== 'string') return randomWords.has(String(leaf)) ? mark(String(leaf)) : leaf
  if (randomWords.has(leaf)) return mark(leaf)
  return leaf.replace(WORD, (word) => (randomWords.has(word) ? mark(word) : word))
}

/** Returns each word in the rows and results of a run, with a key that identifies its path and position. */
export function wordsIn({ rows, returned, errors }: Snapshot): [key: string, word: string][] {
  const words: [string, string][] = []
  const note = (leaf: Leaf, path: string): Leaf => {
    const found = String(leaf).match(WORD) ?? []
    for (const [at, word] of found.entries()) words.push([`${path}\n${found.length}.${at}`, word])
    return leaf
  }
  for (const { t, r } of rows) mapLeaves(r, t, note)
  for (const [task, one] of returned.entries()) mapLeaves(one?.value, taskResultPath(task), note)
  for (const [task, error] of errors.entries()) note(error, taskErrorPath(task))
  return words
}

/** Returns a readable name for a path. */
export function placeText(path: string, names: readonly string[]): string {
  const [, what, task, rest = ''] = /^(returned by|error of) task (\d+)(.*)$/.exec(path) ?? []
  if (what === undefined) return path.replace(/^public\./, '')
  const name = names[Number(task)]
  return what === 'error of'
    ? `the error of ${name}`
    : `the result of ${name}${rest === '' ? '' : ` (${rest.replace(/^\./, '')})`}`
}
