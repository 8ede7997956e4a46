/** The SQL statements that send signals and cancellation requests to sagas, and that read signals. */
import { createHash, randomUUID } from 'node:crypto'
import { sql } from '../../../store/sql/sql.ts'
import type { Transaction } from '../../../store/store.ts'

export interface Signal {
  /**
   * The sequence number, which defines the order of signals. Use `key` to identify a signal, because a store
   * that was restored from a backup reuses numbers.
   */
  readonly number: number
  readonly key: string
  readonly name: string
  readonly payload: string | null
}

/**
 * Stores a signal and notifies the saga. Returns false if the saga does not exist or has ended.
 *
 * A runner cannot miss the signal, because it reads the saga's event count before it reads the signals. If
 * the signal arrives after both reads, the runner finds a higher count later.
 */
export async function insertSignal(
  tx: Transaction,
  signal: {
    readonly sagaId: string
    /** Set this to keep the signal from reaching a later saga with the same id. */
    readonly incarnation?: number
    readonly name: string
    readonly id?: string
    readonly payload: string | null
  },
): Promise<boolean> {
  const { store } = tx
  const { dialect } = store
  const { sagaId, incarnation, name, id = randomUUID(), payload } = signal
  const isSame = incarnation === undefined ? sql`` : sql` and incarnation = ${incarnation}`
  await tx.execute(
    dialect.insertSelect(
      store.table('saga_signal'),
      ['saga_id', 'name', 'id', 'payload', 'sent_at_ms'],
      sql`select id, ${name}, ${id}, ${payload}, ${dialect.nowMs} from ${store.table('saga')} where id = ${sagaId} and ended_at_ms is null${isSame}`,
      { onConflict: 'ignore' },
    ),
  )
  return notifySaga(tx, sagaId, isSame)
}

/**
 * Increments the saga's event count, so that its runner wakes it. A saga that has not begun is not woken,
 * because a signal must not shorten its start delay. Returns false if the saga does not exist or has ended.
 */
export async function notifySaga(tx: Transaction, sagaId: string, condition = sql``): Promise<boolean> {
  const changed = await tx.execute(
    sql`update ${tx.store.table('saga')} set events = events + begun where id = ${sagaId} and ended_at_ms is null${condition}`,
  )
  return changed === 1
}

/** Requests cancellation. If the saga is queued and has never run, dequeues it so that it can end now. */
export async function requestCancel(tx: Transaction, sagaId: string): Promise<boolean> {
  const changed = await tx.execute(
    sql`update ${tx.store.table('saga')} set cancel = 1, events = events + 1, queued = case when begun = 0 then 0 else queued end
      where id = ${sagaId} and ended_at_ms is null`,
  )
  return changed === 1
}

interface SignalRow {
  readonly number: number | string | bigint
  readonly saga_id: string
  readonly id: string
  readonly name: string
  readonly payload: string | null
}

/** The signals of these sagas, oldest first. */
export async function readSignals(
  tx: Pick<Transaction, 'store' | 'query'>,
  sagaIds: readonly string[],
): Promise<Map<string, Signal[]>> {
  const { store } = tx
  const rows = await tx.query<SignalRow>(
    sql`select number, saga_id, name, id, payload from ${store.table('saga_signal')}
      where ${store.dialect.isOneOf(sql.ident('saga_id'), 'text', sagaIds)} order by number`,
  )
  const bySaga = new Map<string, Signal[]>()
  for (const { number, saga_id, name, id, payload } of rows) {
    const list = bySaga.get(saga_id) ?? []
    bySaga.set(saga_id, list)
    list.push({ number: Number(number), key: signalKey(name, id), name, payload })
  }
  return bySaga
}

/**
 * Returns a function that checks whether the saga has received a signal. Replies are matched by step name,
 * because `s.message` does not record the key of its reply.
 */
export async function readReceived(
  tx: Pick<Transaction, 'store' | 'query'>,
  incarnation: number,
): Promise<(signal: { readonly name: string; readonly id: string }) => boolean> {
  const rows = await tx.query<{ receipt: string }>(
    sql`select case when kind = 'message' then 'reply:' || step else input_hash end as receipt from ${tx.store.table('saga_call')}
      where incarnation = ${incarnation} and kind in ('receive', 'message') and outcome = 'done'`,
  )
  const receipts = new Set(rows.map(({ receipt }) => receipt))
  return ({ name, id }) => receipts.has(name) || receipts.has(signalKey(name, id))
}

function signalKey(name: string, id: string): string {
  return createHash('sha1').update(`${name}\0${id}`).digest('base64url')
}
