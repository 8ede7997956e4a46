/**
 * Suggests the preemptions to try first. Most races need just one: a task reads a row, and another task
 * changes the row before the first task acts on the value.
 */
import type { StepStatement } from '../scheduler/task.ts'

/** The use of one table by one statement. */
export interface TableAccess {
  /** The index of the statement among the steps of its task. */
  readonly at: number
  readonly table: string
  /** The columns and values that identify the row, taken from equality conditions and inserted values. */
  readonly keys: ReadonlyMap<string, string>
  /** The columns that an UPDATE sets. */
  readonly sets: readonly string[] | undefined
  readonly text: string
  readonly writes: boolean
  readonly locks: boolean
  /** Identifies the transaction. A statement outside a transaction has its own identifier. */
  readonly unit: string
}

/** A schedule prefix: several steps of one task, followed by one step of another task. */
interface SuggestedPreemption {
  readonly choices: readonly number[]
  readonly score: number
}

/** The maximum number of suggestions. More would delay the systematic search too much. */
const SUGGESTIONS_MAX = 12

const RELATION = String.raw`(?:only\s+)?((?:"[^"]+"|\w+)(?:\.(?:"[^"]+"|\w+))?)`
const ALIAS = String.raw`(?:\s+(?:as\s+)?("[^"]+"|(?!on\b|where\b|set\b|left\b|inner\b|join\b|order\b|limit\b|for\b|group\b|using\b|values\b|returning\b)\w+))?`
const NAMED = new RegExp(String.raw`\b(?:from|join|into|^\s*update)\s+${RELATION}${ALIAS}`, 'gi')
const EQUAL = /(?:("?\w+"?)\.)?"?(\w+)"?\s*(?:=\s*\$(\d+)|in\s*\(\s*\$(\d+)\s*\))/gi
/** Matches bookkeeping columns such as `updated_at`, which rarely influence a task's decisions. */
const STAMP = /^(updated_?at|expires(_?at)?|last_?\w*(at|login|seen))$/

/**
 * Returns suggested preemptions, most promising first. They affect only the order of the search and do not
 * exclude any schedule.
 *
 * @param runs for each serial order, its statements and its first task
 * @see Warszawski, Bailis 2017, ACIDRain: Concurrency-Related Attacks on Database-Backed Web Applications
 */
export function suggestPreemptions(
  names: readonly string[],
  runs: readonly { readonly first: number; readonly steps: readonly StepStatement[] }[],
): SuggestedPreemption[] {
  const accesses = names.map((name, task) => {
    const run = runs.find(({ first }) => first === task) ?? runs[0]
    return accessesOf((run?.steps ?? []).filter((step) => step.task === name))
  })
  const found = accesses.flatMap((own, task) =>
    accesses.flatMap((others, next) =>
      task === next
        ? []
        : scoreWindows(own, others).map(({ after, score }) => ({
            choices: [...Array.from({ length: after }, () => task), next],
            score,
          })),
    ),
  )
  return found.sort((a, b) => b.score - a.score).slice(0, SUGGESTIONS_MAX)
}

/** Returns one entry for each table in each statement. */
export function accessesOf(steps: readonly StepStatement[]): TableAccess[] {
  let [open, units] = [false, 0]
  return steps.flatMap((step, at) => {
    const { text, values } = step
    if (/^\s*(begin|start\s+transaction)\b/i.test(step.with?.before ?? text)) {
      open = true
      units += 1
    }
    const unit = open ? `t${units}` : `s${at}`
    if (/^\s*(commit|rollback(?!\s+to)|end)\b/i.test(step.with?.after ?? text)) open = false
    const kind = /^\s*(select|insert|update|delete|with)\b/i.exec(text)?.[1]?.toLowerCase()
    if (kind === undefined) return []
    const named = [...text.matchAll(NAMED)]
    const main = bare(named[0]?.[1] ?? '')
    const aliases = new Map<string, string>()
    for (const [, table = '', alias] of named) {
      aliases.set(bare(alias ?? table), bare(table))
      if (!aliases.has(bare(table))) aliases.set(bare(table), bare(table))
    }
    const keys = keysOf(kind, text, values, main, aliases)
    const sets = kind === 'update' ? setColumns(text) : undefined
    return [...new Set(aliases.values())].map((table) => ({
      at,
      table,
      keys: keys.get(table) ?? new Map(),
      sets,
      text,
      writes: kind !== 'select' && table === main,
      locks: (kind !== 'select' && table === main) || /\bfor\s+(no\s+key\s+)?update\b/i.test(text),
      unit,
    }))
  })
}

function bare(name: string): string {
  return (name.split('.').at(-1) ?? name).replaceAll('"', '').toLowerCase()
}

/** Extracts the values that identify rows, per table. They come from `column = $1` and from VALUES lists. */
function keysOf(
  kind: string,
  text: string,
  values: readonly unknown[],
  main: string,
  aliases: ReadonlyMap<string, string>,
): ReadonlyMap<string, ReadonlyMap<string, string>> {
  const keys = new Map<string, Map<string, string>>()
  const note = (table: string, column: string, n: string): void => {
    const of = keys.get(table) ?? new Map<string, string>()
    keys.set(table, of.set(column.toLowerCase(), String(values[Number(n) - 1])))
  }
  const condition = kind === 'update' ? (/\bwhere\b[\s\S]*$/i.exec(text)?.[0] ?? '') : text
  for (const [, alias, column = '', n, m] of condition.matchAll(EQUAL))
    note(alias === undefined ? main : (aliases.get(bare(alias)) ?? main), column, (n ?? m) as string)
  const into = kind === 'insert' ? /\(([^)]*)\)\s*values\s*\(([^)]*)\)/i.exec(text) : null
  const given = into?.[2]?.split(',') ?? []
  for (const [i, column] of (into?.[1]?.split(',') ?? []).entries()) {
    const n = /\$(\d+)/.exec(given[i] ?? '')?.[1]
    if (n !== undefined) note(main, bare(column.trim()), n)
  }
  return keys
}

function setColumns(text: string): string[] {
  const list = /\bset\b([\s\S]*?)(\bwhere\b|$)/i.exec(text)?.[1] ?? ''
  return [...list.matchAll(/"?(\w+)"?\s*=/g)].map((match) => (match[1] as string).toLowerCase())
}

/** Finds the points where the other task could invalidate a read before this task acts on it. */
function scoreWindows(
  own: readonly TableAccess[],
  others: readonly TableAccess[],
): { after: number; score: number }[] {
  const found = new Map<number, number>()
  for (const read of own) {
    if (read.writes) continue
    for (const write of others) {
      if (!write.writes || !conflict(read, write)) continue
      for (const later of exposedAccesses(own, others, read, write)) {
        found.set(read.at + 1, Math.max(found.get(read.at + 1) ?? 0, windowScore(read, write, later)))
      }
    }
  }
  for (const at of deadlocks(own, others)) if (!found.has(at + 1)) found.set(at + 1, DEADLOCK_SCORE)
  return [...found].map(([after, score]) => ({ after, score }))
}

/** Returns the accesses after `read` that conflict with the other task, unless a lock keeps `write` out. */
function exposedAccesses(
  own: readonly TableAccess[],
  others: readonly TableAccess[],
  read: TableAccess,
  write: TableAccess,
): TableAccess[] {
  return own.filter(
    (later) =>
      later.at > read.at &&
      others.some((other) => conflict(later, other)) &&
      !isProtectedByLock(own, others, read, write, later),
  )
}

function windowScore(read: TableAccess, write: TableAccess, later: TableAccess): number {
  // A race is more likely if `read` and `write` name specific rows, if `later` is a write, or if
  // `later` uses the same table as `read`.
  return (
    (read.keys.size > 0 && write.keys.size > 0 ? 2 : 0) +
    (later.writes ? 2 : 0) +
    (later.table === read.table ? 1 : 0)
  )
}

/** Ranks a possible deadlock below a read-then-write of a specific row, which scores 4 or 5. */
const DEADLOCK_SCORE = 3

/**
 * Finds possible deadlocks: this task locks A and then B, and the other task locks B and then A. Returns the
 * indexes of this task's statements that lock A.
 */
function deadlocks(own: readonly TableAccess[], others: readonly TableAccess[]): number[] {
  const inOneUnit = (a: TableAccess, b: TableAccess): boolean =>
    a.locks && b.locks && a.unit === b.unit && a.at < b.at
  return own.flatMap((first) =>
    own.some(
      (next) =>
        inOneUnit(first, next) &&
        others.some(
          (taken) =>
            mayTouchSameRow(taken, next) &&
            !mayTouchSameRow(taken, first) &&
            others.some((wanted) => inOneUnit(taken, wanted) && mayTouchSameRow(wanted, first)),
        ),
    )
      ? [first.at]
      : [],
  )
}

/** True if a lock prevents the other task's `write` from running between `read` and `later`. */
function isProtectedByLock(
  own: readonly TableAccess[],
  others: readonly TableAccess[],
  read: TableAccess,
  write: TableAccess,
  later: TableAccess,
): boolean {
  return own.some(
    (lock) =>
      lock.locks &&
      lock.unit === later.unit &&
      lock.at <= read.at &&
      others.some((other) => other.locks && other.at <= write.at && mayTouchSameRow(lock, other)),
  )
}

export function mayTouchSameRow(a: TableAccess, b: TableAccess): boolean {
  if (a.table !== b.table) return false
  for (const [column, value] of a.keys) if (b.keys.has(column) && b.keys.get(column) !== value) return false
  return true
}

/** True if one access may change data that the other access uses. */
function conflict(a: TableAccess, b: TableAccess): boolean {
  if (!(a.writes || b.writes) || !mayTouchSameRow(a, b)) return false
  return (!a.writes || matters(a, b)) && (!b.writes || matters(b, a))
}

function matters(write: TableAccess, other: TableAccess): boolean {
  if (write.sets === undefined) return true
  const sets = write.sets.filter((column) => !STAMP.test(column))
  if (other.sets !== undefined) return sets.some((column) => other.sets?.includes(column))
  return (
    other.writes ||
    /select\s+(\w+\.)?\*/i.test(other.text) ||
    sets.some((column) => new RegExp(String.raw`\b${column}\b`, 'i').test(other.text))
  )
}
