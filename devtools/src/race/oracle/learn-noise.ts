/**
 * Learns which values vary with randomness or time (see `noise.ts`), by comparing runs of one serial order.
 *
 * Each round normalizes both runs with the noise that is known so far, and records the words that still
 * differ. The rounds end when the runs are equal, or when noise cannot explain a difference.
 *
 * A value that changes by the same amount in every run is not noise. It is leftover state that `setup` does
 * not reset.
 */

import { plural } from 'holdfast/internal'
import { isMarked } from './generated-value-names.ts'
import {
  type Noise,
  type NoiseKind,
  normalizeSnapshot,
  placeText,
  type Snapshot,
  taskErrorPath,
  taskResultPath,
  WHOLE_TEXT,
  WORD,
} from './noise.ts'
import type { SnapshotRow } from './outcome.ts'
import { distanceText, isSameDistance } from './timestamps.ts'
import { fieldPath, jsonWithin, type Leaf, mapLeaves } from './value-tree.ts'

/** One word that differed between two runs. */
interface WordDifference {
  readonly path: string
  readonly word: string
  readonly kind: NoiseKind
  readonly one: string
  readonly other: string
}

interface LearnedNoise {
  readonly differences: readonly WordDifference[]
  /** Describes a difference that is not noise, for example `account.balance is 97, then 94`. */
  readonly unexplained: string | undefined
}

/** The maximum number of times that `learnNoise` compares two runs. */
const ROUNDS = 6

/** Compares two runs of the same serial order and adds the places where they differ to `noise`. */
export function learnNoise(
  noise: Noise,
  one: Snapshot,
  other: Snapshot,
  names: readonly string[],
): LearnedNoise {
  const found = new Map<string, WordDifference>()
  const refuted = new Set<string>()
  for (let round = 0; round < ROUNDS; round += 1) {
    if (round > 0) noteConstants(noise, one, other, refuted)
    const compared = compare(noise, one, other, names)
    if (compared === undefined) return { differences: [...found.values()], unexplained: undefined }
    if (typeof compared === 'string') return { differences: [...found.values()], unexplained: compared }
    let learned = false
    const known = new Map(noise.kinds)
    // Handle the words that are not yet known as noise first. If one column of a row differs, `compare` also lists all
    // timestamps of that row, so a word that is already known may be a false alarm.
    const fresh = compared.filter(({ path, word }) => !known.has(`${path}\n${word}`))
    for (const difference of fresh.length > 0 ? fresh : compared) {
      const { path, word } = difference
      if (known.get(`${path}\n${word}`) === 'measured') continue
      // A word may have been recorded as constant by mistake. For example, a Unix time looks constant if two
      // runs fall in the same second.
      const constant = [difference.one, difference.other]
        .map((text) => `${path}\n${word}\n${text}`)
        .find((key) => noise.constants.has(key))
      if (constant !== undefined) {
        refuted.add(constant)
        learned = true
        continue
      }
      // If this word was recorded as a timestamp, but it still differs as an offset from "now", treat it as random.
      const kind = known.has(`${path}\n${word}`) ? 'chance' : difference.kind
      learned = noise.learn(path, word, kind) || learned
      found.set(`${path}\n${word}`, { ...difference, kind })
    }
    if (!learned)
      return { differences: [...found.values()], unexplained: describeDifference(compared, names) }
  }
  return {
    differences: [...found.values()],
    unexplained: 'cannot compare the runs, because too many varying values depend on each other',
  }
}

/** Records the values that stay constant in a varying column or field, such as one row's fixed date. */
function noteConstants(noise: Noise, one: Snapshot, other: Snapshot, refuted: ReadonlySet<string>): void {
  const [before, after] = [one, other].map((run) => {
    const words = new Set<string>()
    const note = (leaf: Leaf, path: string): Leaf => {
      if (!noise.at(path) || leaf === null || leaf === undefined) return leaf
      const found = String(leaf).match(WORD) ?? []
      const places = found.map((word, at) => [`${found.length}.${at}`, word] as const)
      for (const [place, word] of [[WHOLE_TEXT, String(leaf)] as const, ...places])
        if (distanceText(word, run.period) !== 'now') words.add(`${path}\n${place}\n${word}`)
      return leaf
    }
    for (const { t, r } of run.rows) mapLeaves(r, t, note)
    for (const [task, value] of run.returned.entries()) mapLeaves(value?.value, taskResultPath(task), note)
    return words
  })
  for (const key of before ?? []) if (after?.has(key)) noise.constants.add(key)
  for (const key of refuted) noise.constants.delete(key)
}

/** Describes the first difference for a message, preferring one that is not a timestamp. */
export function describeDifference(differences: readonly WordDifference[], names: readonly string[]): string {
  const first = differences.find(({ kind }) => kind !== 'time') ?? differences[0]
  return first === undefined
    ? 'the same values appear in different places'
    : `${placeText(first.path, names)} is ${first.one}, then ${first.other}`
}

/**
 * Returns the words that differ between two runs, or undefined if the runs are equal. Returns a description
 * instead if they differ in structure, such as the number of rows.
 */
function compare(
  noise: Noise,
  one: Snapshot,
  other: Snapshot,
  names: readonly string[],
): readonly WordDifference[] | string | undefined {
  const a = normalizeSnapshot(one, noise)
  const b = normalizeSnapshot(other, noise)
  const pairs: (readonly [path: string, one: unknown, other: unknown])[] = []
  const left = without(one.rows, a.rows, b.rows)
  const right = without(other.rows, b.rows, a.rows)
  for (const table of new Set([...left, ...right].map(({ t }) => t))) {
    const [ours, theirs] = [left, right].map((rows) => rows.filter(({ t }) => t === table)) as [
      SnapshotRow[],
      SnapshotRow[],
    ]
    if (ours.length !== theirs.length) {
      const [before, after] = [one, other].map(({ rows }) => rows.filter(({ t }) => t === table).length)
      return `${placeText(table, names)} has ${plural(before ?? 0, 'row')}, then ${plural(after ?? 0, 'row')}`
    }
    for (const row of ours) {
      const [counterpart] = theirs.sort((x, y) => likeness(y, row) - likeness(x, row))
      theirs.shift()
      pairs.push([table, row.r, counterpart?.r])
    }
  }
  for (const task of names.keys()) {
    if (a.values[task] === b.values[task] && a.errors[task] === b.errors[task]) continue
    const [was, is] = [one, other].map((run) => run.errors[task])
    if ((was === undefined) !== (is === undefined)) {
      const [before, after] = [was, is].map((error) =>
        error === undefined ? 'succeeds' : `fails (${error})`,
      )
      return `${names[task]} ${before}, then ${after}`
    }
    if (was === undefined)
      pairs.push([taskResultPath(task), one.returned[task]?.value, other.returned[task]?.value])
    else pairs.push([taskErrorPath(task), was, is])
  }
  if (pairs.length === 0) return undefined
  const differences: WordDifference[] = []
  for (const [path, was, is] of pairs) {
    const shape = differ(was, is, path, (place, x, y) =>
      differences.push(...wordsOf(place, x, y, one, other)),
    )
    if (shape !== undefined)
      return `${placeText(shape, names)} changes its structure: ${JSON.stringify(was)}, then ${JSON.stringify(is)}`
  }
  return differences
}

/** Returns the rows that have no counterpart in `others`. `lines[i]` is the normalized text of `rows[i]`. */
function without(
  rows: readonly SnapshotRow[],
  lines: readonly string[],
  others: readonly string[],
): SnapshotRow[] {
  const counts = new Map<string, number>()
  for (const line of others) counts.set(line, (counts.get(line) ?? 0) + 1)
  return rows.filter((_, at) => {
    const left = counts.get(lines[at] as string) ?? 0
    counts.set(lines[at] as string, left - 1)
    return left <= 0
  })
}

function likeness(a: SnapshotRow, b: SnapshotRow): number {
  return Object.keys(a.r).filter((column) => JSON.stringify(a.r[column]) === JSON.stringify(b.r[column]))
    .length
}

/**
 * Calls `onDifference` for each primitive value that differs. If the two values have different structures,
 * returns the path of the first structural difference.
 */
function differ(
  one: unknown,
  other: unknown,
  path: string,
  onDifference: (path: string, one: string, other: string) => void,
): string | undefined {
  const [a, b] = [one, other].map((value) =>
    typeof value === 'string' ? (jsonWithin(value) ?? value) : value,
  )
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) {
    if (a === b) return undefined
    if (a === null || b === null || a === undefined || b === undefined) return path
    if (typeof a === 'object' || typeof b === 'object' || typeof a === 'boolean' || typeof b === 'boolean')
      return path
    onDifference(path, String(a), String(b))
    return undefined
  }
  const names = Object.keys(a)
  const others = Object.keys(b)
  if (names.length !== others.length || Array.isArray(a) !== Array.isArray(b)) return path
  for (const [at, name] of names.entries()) {
    const counterpart = others[at] as string
    if (name !== counterpart && !(isMarked(name) && isMarked(counterpart)))
      onDifference(`${path} keys`, name, counterpart)
    const place = Array.isArray(a) ? `${path}[]` : fieldPath(path, name)
    const shape = differ(
      (a as SnapshotRow['r'])[name],
      (b as SnapshotRow['r'])[counterpart],
      place,
      onDifference,
    )
    if (shape !== undefined) return shape
  }
  return undefined
}

function wordsOf(path: string, one: string, other: string, at: Snapshot, then: Snapshot): WordDifference[] {
  const kindOf = (a: string, b: string): NoiseKind =>
    isSameDistance(a, at.period, b, then.period) ? 'time' : 'chance'
  const words = one.match(WORD) ?? []
  const others = other.match(WORD) ?? []
  const isAligned = words.length === others.length && one.replace(WORD, '') === other.replace(WORD, '')
  const whole: WordDifference[] = [{ path, word: WHOLE_TEXT, kind: 'chance', one, other }]
  if (!isAligned) return whole
  const differences = words.flatMap((word, index) => {
    const counterpart = others[index] as string
    if (word === counterpart || (isMarked(word) && isMarked(counterpart))) return []
    return [
      {
        path,
        word: `${words.length}.${index}`,
        kind: kindOf(word, counterpart),
        one: word,
        other: counterpart,
      },
    ]
  })
  // Treat a token or signature as one random value instead of word by word. Its punctuation is random too, so it may
  // split into a different number of words in the next run.
  const isToken = ({ kind, one: word }: WordDifference): boolean =>
    kind === 'chance' && !/^-?[\d.]+\p{L}{0,2}$/u.test(word)
  return words.length > 1 && !/\s/.test(one) && differences.some(isToken) ? whole : differences
}

/**
 * Detects a value that `setup` does not reset, such as a balance of 97, 94 and 91 in three runs. Returns its
 * description, or undefined. Small numbers that vary irregularly are added to `noise` as measurements.
 * @param first the differences between runs 1 and 2, which use the same random numbers
 * @param second the differences between runs 2 and 3
 */
export function findLeftoverState(
  noise: Noise,
  first: readonly WordDifference[],
  second: readonly WordDifference[],
  names: readonly string[],
): string | undefined {
  for (const { path, word, kind, one, other } of first) {
    const next = second.find((difference) => difference.path === path && difference.word === word)
    if (kind === 'time' || next === undefined) continue
    const samples = [one, other, next.other]
    const [a, b, c] = samples.map(Number) as [number, number, number]
    const isNumber = samples.every((text) => /^-?\d+(\.\d+)?$/.test(text))
    // Skip a number inside a longer text, because it is probably part of a name such as `request 17`. The position
    // `1.0` means that the number is the only word of the value.
    if (isNumber && word !== '1.0') continue
    const isTrace = isNumber ? b - a === c - b : new Set(samples).size < samples.length
    if (isTrace) return `${placeText(path, names)} is ${samples.join(', then ')}`
    // The number varies without a pattern, so treat it as a measurement, which comparisons ignore. But an integer with
    // four or more digits may be a confirmation code. Keep comparing those, to notice a task that sends one code and
    // stores another.
    const isCode = samples.some((text) => /^\d{4,}$/.test(text))
    if (isNumber && !isCode && Math.abs(a) < 1e6) noise.learn(path, word, 'measured')
  }
  return undefined
}
