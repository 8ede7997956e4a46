/**
 * Computes the footprint of each step: the tables that it reads, locks or commits changes to. Two adjacent
 * steps whose footprints do not conflict can be swapped without changing the outcome. The search uses this to
 * postpone equivalent schedules. See devtools/docs/design/race-sleep-sets.md.
 */
import { classifyStatement, type StatementEffect } from '../../sql/classify-statement.ts'
import type { Relations } from '../../sql/relations.ts'
import type { Transition } from '../scheduler/run-record.ts'
import type { DriverClient, Op } from '../scheduler/task.ts'

/** A step with the footprint `everything` conflicts with all other steps. */
export type Footprint = 'everything' | Touched

interface Touched {
  readonly reads: ReadonlySet<string>
  /** Tables in which the step locks or changes rows. */
  readonly locks: ReadonlySet<string>
  /** The tables in which the step commits changes or releases locks. */
  readonly publishes: ReadonlySet<string>
  readonly waits: boolean
}

/**
 * True if two steps lead to the same state in either order.
 *
 * At READ COMMITTED a read sees only committed rows, so it conflicts only with commits. A lock conflicts with
 * locks and commits. Two steps that both wait may deadlock, and their order determines the victim.
 */
export function independent(a: Footprint, b: Footprint): boolean {
  if (a === 'everything' || b === 'everything' || (a.waits && b.waits)) return false
  return !(
    overlap(a.locks, b.locks) ||
    overlap(a.publishes, b.publishes) ||
    dependsOnCommit(a, b) ||
    dependsOnCommit(b, a)
  )
}

function dependsOnCommit(by: Touched, of: Touched): boolean {
  return overlap(of.publishes, by.reads) || overlap(of.publishes, by.locks)
}

function overlap(a: ReadonlySet<string>, b: ReadonlySet<string>): boolean {
  for (const name of a) if (b.has(name)) return true
  return false
}

interface ConnectionState {
  open: boolean
  /** True after a statement that could not be analyzed. The state of the connection is then unknown. */
  opaque: boolean
  /** Tables in which the open transaction has locked or changed rows. */
  readonly held: Set<string>
}

interface FootprintDraft {
  reads: Set<string>
  locks: Set<string>
  publishes: Set<string>
  waits: boolean
  known: boolean
}

/**
 * Returns one footprint for each choice of a finished schedule. Returns undefined if the schedule cannot be
 * analyzed, for example if it changes the schema, reads the database clock or leaves a transaction open.
 */
export function footprintsOf(
  transitions: readonly Transition[],
  relations: Relations,
): readonly Footprint[] | undefined {
  const sessions = new Map<DriverClient, ConnectionState>()
  const waiting: { readonly op: Op; readonly touched: FootprintDraft }[] = []
  const footprints: Footprint[] = []
  const shared = sharedClients(transitions)
  for (const { op, affectedOthers } of transitions) {
    if (op === undefined || op.kind !== 'statement' || op.client === undefined) {
      footprints.push('everything')
      continue
    }
    const session = sessions.get(op.client) ?? { open: false, opaque: false, held: new Set<string>() }
    sessions.set(op.client, session)
    const touched = touch(op, session, relations)
    if (touched === undefined) return undefined
    // Tasks that share a connection also share its transaction, so their steps are never independent.
    touched.known &&= op.own === true || !shared.has(op.client)
    const own = { ...touched }
    for (const other of waiting) if (waitsStill(other.op, op)) add(own, other.touched)
    if (touched.waits) waiting.push({ op, touched })
    footprints.push(affectedOthers || !own.known ? 'everything' : own)
  }
  const ended = [...sessions.values()].every(({ open, opaque }) => opaque || !open)
  return ended ? footprints : undefined
}

/** Returns the connections that more than one task used, even if the tasks took turns through a pool. */
function sharedClients(transitions: readonly Transition[]): ReadonlySet<DriverClient> {
  const users = new Map<DriverClient, string | undefined>()
  const shared = new Set<DriverClient>()
  for (const { op } of transitions) {
    if (op?.client === undefined) continue
    const task = op.step?.task
    if ((users.get(op.client) ?? task) !== task) shared.add(op.client)
    users.set(op.client, task)
  }
  return shared
}

function touch(op: Op, session: ConnectionState, relations: Relations): FootprintDraft | undefined {
  const touched: FootprintDraft = {
    reads: new Set(),
    locks: new Set(),
    publishes: new Set(),
    waits: op.step?.waitedFor !== undefined,
    known: true,
  }
  const {
    before = op.step?.autocommit && op.text !== 'commit' ? 'begin' : undefined,
    ahead = [],
    after,
  } = op.with ?? {}
  for (const { text, values } of [{ text: before, values: [] }, ...ahead, op, { text: after, values: [] }]) {
    if (text === undefined) continue
    const effect: StatementEffect = op.lazy ? { kind: 'opaque' } : classifyStatement(text, values, relations)
    if (effect.kind === 'global') return undefined
    applyEffect(effect, session, touched)
  }
  // A failed statement aborts its transaction, which releases the locks immediately.
  if (op.answer === undefined || 'error' in op.answer) {
    publish(session.held, touched)
    if (op.step?.autocommit) {
      session.open = false
      session.held.clear()
    }
  }
  touched.known &&= !session.opaque
  return touched
}

function applyEffect(effect: StatementEffect, session: ConnectionState, touched: FootprintDraft): void {
  switch (effect.kind) {
    case 'begin':
      session.open = true
      break
    case 'end':
      publish(session.held, touched)
      session.held.clear()
      session.open = false
      break
    case 'access':
      for (const name of effect.reads) touched.reads.add(name)
      for (const name of effect.locks) {
        touched.locks.add(name)
        if (session.open) session.held.add(name)
        else touched.publishes.add(name)
      }
      break
    case 'opaque':
      session.opaque = true
      break
  }
}

function publish(held: ReadonlySet<string>, touched: FootprintDraft): void {
  for (const name of held) touched.publishes.add(name)
}

/**
 * True if statement `op` was still blocked when statement `now` ran. A canceled statement counts as blocked
 * until the schedule ends.
 */
function waitsStill(op: Op, now: Op): boolean {
  const { wokenAfter = Number.POSITIVE_INFINITY } = op.step ?? {}
  return wokenAfter >= (now.step?.number ?? 0)
}

/**
 * Adds the tables of `other` to `to`. A step may unblock a waiting statement, so we count that statement's tables as
 * touched by the step too.
 */
function add(to: FootprintDraft, other: FootprintDraft): void {
  to.reads = new Set([...to.reads, ...other.reads])
  to.locks = new Set([...to.locks, ...other.locks])
  to.publishes = new Set([...to.publishes, ...other.publishes])
  to.known &&= other.known
}
