/**
 * Computes the footprint of each step: the tables that it reads, locks or commits changes to. Two adjacent
 * steps whose footprints do not conflict can be swapped without changing the outcome. The search uses this to
 * postpone equivalent schedules. See docs/design/0016-sleep-sets.md.
 */
import { type Meaning, meaningOf } from './meaning.ts'
import type { Relations } from './relations.ts'
import type { Transition } from './scheduler.ts'
import type { DriverClient, Op } from './task.ts'

/** A step with the footprint `everything` conflicts with all other steps. */
export type Footprint = 'everything' | Touched

interface Touched {
  readonly reads: ReadonlySet<string>
  /** Tables in which the step locks or changes rows. */
  readonly locks: ReadonlySet<string>
  /** Tables for which the step makes changes visible or releases locks. */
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
  return !(meet(a.locks, b.locks) || meet(a.publishes, b.publishes) || seen(a, b) || seen(b, a))
}

function seen(by: Touched, of: Touched): boolean {
  return meet(of.publishes, by.reads) || meet(of.publishes, by.locks)
}

function meet(a: ReadonlySet<string>, b: ReadonlySet<string>): boolean {
  for (const name of a) if (b.has(name)) return true
  return false
}

/** The state of a connection between two statements. */
interface Session {
  open: boolean
  /** True after a statement that could not be analyzed. The state of the connection is then unknown. */
  strange: boolean
  /** Tables in which the open transaction has locked or changed rows. */
  readonly held: Set<string>
}

interface Mutable {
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
  const sessions = new Map<DriverClient, Session>()
  const waiting: { readonly op: Op; readonly touched: Mutable }[] = []
  const footprints: Footprint[] = []
  const shared = sharedClients(transitions)
  for (const { op, shook } of transitions) {
    if (op === undefined || op.kind !== 'statement' || op.client === undefined) {
      footprints.push('everything')
      continue
    }
    const session = sessions.get(op.client) ?? { open: false, strange: false, held: new Set<string>() }
    sessions.set(op.client, session)
    const touched = touch(op, session, relations)
    if (touched === undefined) return undefined
    // Tasks that share a connection also share its transaction, so their steps are never independent.
    touched.known &&= op.own === true || !shared.has(op.client)
    const own = { ...touched }
    for (const other of waiting) if (waitsStill(other.op, op)) add(own, other.touched)
    if (touched.waits) waiting.push({ op, touched })
    footprints.push(shook || !own.known ? 'everything' : own)
  }
  const ended = [...sessions.values()].every(({ open, strange }) => strange || !open)
  return ended ? footprints : undefined
}

/** Returns the connections that several tasks used, including pooled connections that they used in turn. */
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

function touch(op: Op, session: Session, relations: Relations): Mutable | undefined {
  const touched: Mutable = {
    reads: new Set(),
    locks: new Set(),
    publishes: new Set(),
    waits: op.step?.waitedFor !== undefined,
    known: true,
  }
  const { before = op.step?.autocommit && op.text !== 'commit' ? 'begin' : undefined, after } = op.with ?? {}
  for (const text of [before, op.text, after]) {
    if (text === undefined) continue
    const meaning: Meaning = op.lazy ? { kind: 'opaque' } : meaningOf(text, op.values, relations)
    if (meaning.kind === 'upsets') return undefined
    act(meaning, session, touched)
  }
  // A failed statement aborts its transaction, which releases the locks immediately.
  if (op.answer === undefined || 'error' in op.answer) {
    publish(session.held, touched)
    if (op.step?.autocommit) {
      session.open = false
      session.held.clear()
    }
  }
  touched.known &&= !session.strange
  return touched
}

function act(meaning: Meaning, session: Session, touched: Mutable): void {
  switch (meaning.kind) {
    case 'begin':
      session.open = true
      break
    case 'end':
      publish(session.held, touched)
      session.held.clear()
      session.open = false
      break
    case 'access':
      for (const name of meaning.reads) touched.reads.add(name)
      for (const name of meaning.locks) {
        touched.locks.add(name)
        if (session.open) session.held.add(name)
        else touched.publishes.add(name)
      }
      break
    case 'opaque':
      session.strange = true
      break
  }
}

function publish(held: ReadonlySet<string>, touched: Mutable): void {
  for (const name of held) touched.publishes.add(name)
}

/** True if `op` was still waiting when `now` ran. A wait that the scheduler canceled counts as endless. */
function waitsStill(op: Op, now: Op): boolean {
  const { wokenAfter = Number.POSITIVE_INFINITY } = op.step ?? {}
  return wokenAfter >= (now.step?.number ?? 0)
}

/** Adds the footprint of a waiting statement to a step, because that step may unblock the statement. */
function add(to: Mutable, other: Mutable): void {
  to.reads = new Set([...to.reads, ...other.reads])
  to.locks = new Set([...to.locks, ...other.locks])
  to.publishes = new Set([...to.publishes, ...other.publishes])
  to.known &&= other.known
}
