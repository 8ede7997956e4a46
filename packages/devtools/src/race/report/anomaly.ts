/**
 * Names the anomaly in a schedule that is already known to be wrong, such as "lost update" or "write skew".
 *
 * The diagnosis is a heuristic that compares the text and order of the statements. It chooses the wording of
 * the report, but never decides whether a schedule is a race.
 */

import { checkArguments, isList, show } from 'holdfast/internal'
import { conditionOf, numberedColumn } from '../../sql/sql-text.ts'
import type { WaitEdge } from '../scheduler/scheduler.ts'
import type { Step } from '../scheduler/task.ts'
import { valueText } from './value-text.ts'

export type RaceAnomaly =
  | 'lost update'
  | 'write skew'
  | 'check-then-insert'
  | 'phantom'
  | 'dirty read'
  | 'deadlock'
  | 'error'
  | 'invariant violated'
  | 'transaction left open'
  | 'shared connection'
  | 'state outlives setup'
  | 'not serializable'

export interface Diagnosis {
  readonly anomaly: RaceAnomaly
  /** The numbers of the steps that cause the anomaly. */
  readonly responsible: readonly number[]
  /** Describes the standard fixes for the anomaly. */
  readonly remedy: string
}

export interface RowAccess {
  readonly step: number
  /** Orders the accesses in time. Usually equals `step`, but is 7.5 if a lock wait ended after step 7. */
  readonly at: number
  readonly task: string
  readonly kind: 'read' | 'update' | 'insert' | 'delete'
  readonly table: string
  /** The WHERE condition with its parameter values. We assume that equal conditions match the same rows. */
  readonly where: string
  /** True if the statement uses an aggregate such as `count` or `sum`. */
  readonly counts: boolean
}

const NAME = String.raw`((?:"[^"]+"|[\w$]+)(?:\.(?:"[^"]+"|[\w$]+))?)`
const PATTERNS: readonly (readonly [RowAccess['kind'], RegExp])[] = [
  ['insert', new RegExp(String.raw`\binsert\s+into\s+${NAME}`, 'i')],
  ['update', new RegExp(String.raw`\bupdate\s+(?:only\s+)?${NAME}\s+(?:as\s+\S+\s+)?set\b`, 'i')],
  ['delete', new RegExp(String.raw`\bdelete\s+from\s+(?:only\s+)?${NAME}`, 'i')],
  ['read', new RegExp(String.raw`\bselect\b[\s\S]*?\bfrom\s+(?:only\s+)?${NAME}`, 'i')],
]

/**
 * Infers from the SQL text how a statement accesses a table. Returns undefined for BEGIN, COMMIT and
 * statements that it does not recognize.
 */
export function accessOf(
  step: Pick<Step, 'number' | 'task' | 'text' | 'values' | 'wokenAfter'>,
): RowAccess | undefined {
  checkArguments(
    'accessOf',
    typeof step?.text === 'string' || `step must be an entry of finding.steps, got ${show(step)}`,
  )
  for (const [kind, pattern] of PATTERNS) {
    const table = pattern.exec(step.text)?.[1]
    if (table === undefined) continue
    const where = withValues(conditionOf(step.text), step.values)
      .replace(/["\s()]+/g, ' ')
      .trim()
    return {
      step: step.number,
      at: step.wokenAfter === undefined ? step.number : step.wokenAfter + 0.5,
      task: step.task,
      kind,
      table: table.replaceAll('"', '').replace(/^public\./, ''),
      where,
      counts: /\b(count|sum|avg|min|max)\s*\(/i.test(step.text),
    }
  }
  return undefined
}

/** Replaces the placeholders in the condition (`$1`) with their values. */
function withValues(condition: string, values: readonly unknown[]): string {
  return condition.replace(/\$(\d+)/g, (_, n) => valueText(values[Number(n) - 1]))
}

/** True if both accesses appear to touch the same rows. An access without a condition matches every row. */
function touchSameRows(write: RowAccess, other: RowAccess): boolean {
  if (write.table !== other.table) return false
  return write.where === other.where || write.where === '' || other.where === ''
}

/** True if both writes are in one transaction, so that no other task sees the first without the second. */
function inSameTransaction(steps: readonly Step[], first: RowAccess, second: RowAccess): boolean {
  let open = false
  for (const { task, number, text, with: pipelined } of steps) {
    if (task !== first.task || number >= second.step) continue
    if (/^\s*(begin|start\s+transaction)\b/i.test(text) || pipelined?.before !== undefined) open = true
    if (/^\s*(commit|rollback(?!\s+to)|end|abort)\b/i.test(text) || pipelined?.after !== undefined)
      open = false
    if (number >= first.step && !open) return false
  }
  return open
}

/** Suggests a fix for a lost update. An UPDATE like `SET n = n - 1` only needs a condition. */
function updateRemedy(update: string): string {
  const computes = /\bset\b[\s\S]*?("?\w+"?)\s*=\s*(?:\w+\.)?\1\s*[-+*/]/i.test(update)
  return computes
    ? 'the condition in the UPDATE itself (such as WHERE balance >= amount) with a check of the affected row count'
    : 'one UPDATE that computes the new value'
}

function numberedBy(steps: readonly Step[], read: RowAccess, insert: RowAccess): string | undefined {
  const [from, to] = [read, insert].map(({ step }) => steps.find(({ number }) => number === step))
  return from && to && numberedColumn(from, to)
}

/**
 * Detects two tasks that share a transaction. Returns two step numbers: the BEGIN of one task, and a
 * statement of the other task.
 */
function sharedTransaction(steps: readonly Step[]): number[] | undefined {
  const open = new Map<number, Step>()
  for (const step of steps) {
    const { connection, text, with: pipelined, autocommit } = step
    if (connection === undefined || autocommit) continue
    const begun = open.get(connection)
    if (begun !== undefined && begun.task !== step.task) return [begun.number, step.number]
    if (/^\s*(begin|start\s+transaction)\b/i.test(pipelined?.before ?? text)) open.set(connection, step)
    if (/^\s*(commit|rollback(?!\s+to)|end|abort)\b/i.test(pipelined?.after ?? text)) open.delete(connection)
  }
  return undefined
}

/** Names the anomaly, based on the order of the tasks' reads and writes. Does no I/O. */
export function diagnose(steps: readonly Step[], deadlock: readonly WaitEdge[] | undefined): Diagnosis {
  checkArguments('diagnose', isList('steps', steps), deadlock === undefined || isList('deadlock', deadlock))
  if (deadlock !== undefined) {
    return {
      anomaly: 'deadlock',
      responsible: steps.filter((s) => s.waitedFor !== undefined).map((s) => s.number),
      remedy:
        'ordered locking: let every task lock the rows in the same order (ORDER BY the key, FOR UPDATE), or retry the transaction on 40P01',
    }
  }
  const shared = sharedTransaction(steps)
  if (shared !== undefined) {
    return {
      anomaly: 'shared connection',
      responsible: shared,
      remedy:
        'a connection for each request: the tasks share one connection, so they also share its transaction, and neither locks nor SERIALIZABLE help. Use pool.connect() for each transaction',
    }
  }
  const accesses = steps.filter((s) => s.error === undefined).flatMap((step) => accessOf(step) ?? [])
  const writes = accesses.filter((a) => a.kind !== 'read')
  // Find reads that may be stale. After `read`, another task writes to the same table (`w`), and the reader
  // makes its own write (`own`).
  const stale = accesses
    .filter((read) => read.kind === 'read')
    .flatMap((read) =>
      writes
        .filter((w) => w.task !== read.task && w.at > read.at && w.table === read.table)
        .flatMap((w) =>
          writes.filter((own) => own.task === read.task && own.at > read.at).map((own) => ({ read, w, own })),
        ),
    )
  const lost = stale.find(
    ({ read, w, own }) =>
      own.at > w.at &&
      own.table === w.table &&
      own.kind !== 'insert' &&
      w.kind !== 'insert' &&
      own.where === w.where &&
      read.table === own.table,
  )
  if (lost !== undefined) {
    const update = steps.find(({ number }) => number === lost.own.step)?.text ?? ''
    return {
      anomaly: 'lost update',
      responsible: [lost.read.step, lost.w.step, lost.own.step],
      remedy: `a row lock (SELECT … FOR UPDATE, or lockRows, inside one transaction), a version check, or ${updateRemedy(update)}`,
    }
  }
  const inserted = stale.find(
    ({ w, own }) => w.kind === 'insert' && own.kind === 'insert' && own.table === w.table,
  )
  const numbered = inserted && numberedBy(steps, inserted.read, inserted.own)
  if (inserted !== undefined && numbered !== undefined) {
    return {
      anomaly: 'check-then-insert',
      responsible: [inserted.read.step, inserted.w.step, inserted.own.step],
      remedy: `a unique constraint on ${numbered} with a retry after a violation, or a sequence`,
    }
  }
  if (inserted?.read.counts) {
    return {
      anomaly: 'phantom',
      responsible: [inserted.read.step, inserted.w.step, inserted.own.step],
      remedy:
        'a lock on the row that defines the limit (SELECT … FOR UPDATE on the parent), or SERIALIZABLE with retry; no unique key can limit the number of rows',
    }
  }
  if (inserted !== undefined) {
    return {
      anomaly: 'check-then-insert',
      responsible: [inserted.read.step, inserted.w.step, inserted.own.step],
      remedy:
        'a unique constraint with INSERT … ON CONFLICT, a lock on the parent row, or SERIALIZABLE with retry',
    }
  }
  const skew = stale.find(({ read, w, own }) =>
    accesses.some(
      (other) =>
        other.kind === 'read' &&
        other.task === w.task &&
        other.at < own.at &&
        other.table === own.table &&
        read.at < w.at,
    ),
  )
  if (skew !== undefined) {
    return {
      anomaly: 'write skew',
      responsible: [skew.read.step, skew.w.step, skew.own.step],
      remedy:
        'SERIALIZABLE with retry, or a lock on every row that the decision depends on (SELECT … FOR UPDATE)',
    }
  }
  const dirty = accesses
    .filter((read) => read.kind === 'read')
    .flatMap((read) =>
      writes
        .filter((w) => w.task !== read.task && w.at < read.at && touchSameRows(w, read))
        .flatMap((w) =>
          writes
            .filter((last) => last.task === w.task && last.at > read.at && last.kind !== 'insert')
            .filter((last) => touchSameRows(last, w) && !inSameTransaction(steps, w, last))
            .map((last) => ({ w, read, last })),
        ),
    )[0]
  if (dirty !== undefined) {
    return {
      anomaly: 'dirty read',
      responsible: [dirty.w.step, dirty.read.step, dirty.last.step],
      remedy: 'one transaction around both writes, so that other tasks cannot read the intermediate state',
    }
  }
  const twice = accesses.find((first) =>
    accesses.some(
      (again) =>
        first.kind === 'read' &&
        again.kind === 'read' &&
        again.task === first.task &&
        again.at > first.at &&
        again.table === first.table &&
        writes.some(
          (w) => w.task !== first.task && w.table === first.table && w.at > first.at && w.at < again.at,
        ),
    ),
  )
  if (twice !== undefined) {
    return {
      anomaly: 'phantom',
      responsible: accesses.filter((a) => a.table === twice.table).map((a) => a.step),
      remedy: 'REPEATABLE READ or SERIALIZABLE with retry, so that both reads see one snapshot',
    }
  }
  if (steps.every(({ kind }) => kind !== 'statement')) {
    return {
      anomaly: 'not serializable',
      responsible: [],
      remedy:
        'the race is outside the database: move the shared state into the database, or protect it with a lock',
    }
  }
  return {
    anomaly: 'not serializable',
    responsible: stale.slice(0, 1).flatMap(({ read, w, own }) => [read.step, w.step, own.step]),
    remedy: 'SERIALIZABLE with retry, or a lock on the rows that the task reads before it writes',
  }
}
