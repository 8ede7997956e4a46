/**
 * A run acts on what it remembers, but a failover or a restore can make the store forget it. Each write of a run
 * therefore names its *preconditions*, and is rejected if the store no longer has one of them. The item is then loaded
 * again. Every effect waits for a write, so no effect begins because of a commit that was already lost.
 *
 * A store loses only its latest commits, so a commit that has survived proves that all earlier ones have too. Once a
 * write has verified the preconditions and stored a call's row, that row replaces them. A run therefore usually has a
 * single precondition.
 *
 * A later run can repeat a lost call, which gives it the same row. Preconditions therefore only hold within one claim, and
 * each write also checks the claim's time. See `CallAuthor`.
 */
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { columns } from '../rows/columns.ts'
import type { CallRow } from '../rows/rows.ts'
import type { Signal } from '../rows/signals.ts'

export type Precondition =
  /** The item is assigned to its runner. Every other precondition implies this one. */
  | 'held'
  /** The run has written this version of a call's row. */
  | CallVersion
  /** The run has read this signal. Its time tells it apart from a later signal with the same number. */
  | SignalPrecondition
  /** The server has not restarted or failed over, so a participant's commit in the same database still exists. */
  | { readonly serverRun: number }

type CallVersion = Pick<CallRow, 'position' | 'stage' | 'attempts' | 'deliveryOrder'>
export type SignalPrecondition = Pick<Signal, 'incarnation' | 'number' | 'sentAtMs'>

export function isCallVersion(precondition: Precondition | undefined): precondition is CallVersion {
  return typeof precondition === 'object' && 'position' in precondition
}

/** False for SQLite, which has no server, and for Citus, where a statement can run on any of several servers. */
export function hasServerRun({ dialect, schemaCheck }: Store): boolean {
  return !dialect.singleWriter && schemaCheck.hasCitus !== true
}

export const PRECONDITION = columns(
  'position stage attempts delivery_order signal_incarnation signal_number sent_at_ms server_run',
)

/** Returns the values for the columns in `PRECONDITION`. A column that the precondition does not use is null. */
export function preconditionValues(precondition: Precondition): SqlValue[] {
  const given: Partial<CallVersion & SignalPrecondition & { serverRun: number }> =
    precondition === 'held' ? {} : precondition
  const { position, stage, attempts, deliveryOrder, incarnation, number, sentAtMs, serverRun } = given
  return [position, stage, attempts, deliveryOrder, incarnation, number, sentAtMs, serverRun].map(
    (value) => value ?? null,
  )
}

/** Returns the condition that the store still has the precondition `p` of the item `s`. It needs at most one lookup. */
export function hasPrecondition({ table, dialect }: Store): Sql {
  const hasCall = sql`(
    select (c.stage, c.attempts, c.delivery_order) >= (p.stage, p.attempts, p.delivery_order)
    from ${table('work_call')} as c
    where c.incarnation = s.incarnation
      and c.position = p.position
  )`
  const hasSignal = sql`(
    select true
    from ${table('work_signal')} as e
    where e.incarnation = p.signal_incarnation
      and e.number = p.signal_number
      and e.sent_at_ms = p.sent_at_ms
    limit 1
  )`
  return sql`case
    when p.position is not null then ${hasCall}
    when p.signal_number is not null then ${hasSignal}
    when p.server_run is not null then ${dialect.serverRun} = p.server_run
    else true
  end`
}
