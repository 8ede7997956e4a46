/** Records committed journal rows and started attempts in one ordered table in the journal's database. */

import type { Holdfast, OwnTransaction } from 'holdfast'
import { storeOf } from '#support/store-at'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'
import type { AttemptContext } from '../../src/work/attempts/single-attempt.ts'
import type { TraceEvent } from './model/trace.ts'

const COLUMNS = 'incarnation, type, position, step, kind, stage, outcome, result'
const ROW = "new.incarnation, 'row', new.position, new.step, new.kind, new.stage, new.outcome, new.result"
const END = "new.incarnation, 'end', null, null, new.state, null, null, null"

export async function recordTrace(hf: Holdfast<OwnTransaction>): Promise<void> {
  const store = storeOf(hf)
  const isPostgres = store.dialect.name === 'postgres'
  const number = isPostgres ? 'serial primary key' : 'integer primary key'
  await store.execute(
    `create table trace (n ${number}, incarnation bigint, type text, position text, step text, kind text, stage integer, outcome text, result text)`,
  )
  const add = (name: string, table: string, event: string, when: string, values: string) =>
    addTrigger(
      store,
      name,
      `${event} on ${isPostgres ? `${store.schema}.` : ''}${table}`,
      when,
      `insert into trace (${COLUMNS}) values (${values})`,
    )
  await add('call_inserted', 'holdfast_work_call', 'insert', '', ROW)
  await add('call_updated', 'holdfast_work_call', 'update', '', ROW)
  const ended = 'when (new.ended_at_ms is not null and old.ended_at_ms is null)'
  await add('saga_ended', 'holdfast_work', 'update', ended, END)
}

/** Records an attempt. Skips attempts with a stale epoch, because their participant rejects them. */
export async function traceAttempt(
  hf: Holdfast<OwnTransaction>,
  context: AttemptContext,
  phase = 'do',
): Promise<void> {
  const store = storeOf(hf)
  await store.execute(insertAttempt(store, context, phase))
}

function insertAttempt({ table }: Store, { saga, step, epoch }: AttemptContext, phase: string) {
  return sql`insert into trace (incarnation, type, step, kind) select s.incarnation, 'attempt', ${step}, ${phase} from ${table('work')} as s
    where s.id = ${saga} and s.epoch = ${epoch}`
}

/**
 * Records an attempt of a participant transaction, unless it is aborted meanwhile. An abort does not wait for
 * the transaction's callback, so the record could otherwise arrive after the row that settles the call.
 */
export async function traceTransaction(hf: Holdfast<OwnTransaction>, context: AttemptContext): Promise<void> {
  const store = storeOf(hf)
  const beganAborted = context.signal.aborted
  await store.transaction(async (tx) => {
    await tx.execute(insertAttempt(store, context, 'do'))
    if (!beganAborted) context.signal.throwIfAborted()
  })
}

interface TraceRow extends Omit<Extract<TraceEvent, { type: 'row' }>, 'type' | 'stage'> {
  readonly type: TraceEvent['type']
  readonly stage: unknown
}

export async function readTrace(store: Store, id: string): Promise<TraceEvent[]> {
  const rows = await store.query<TraceRow>(
    sql`select * from trace where incarnation = (select incarnation from ${store.table('work')} where id = ${id}) order by n`,
  )
  return rows.map((row): TraceEvent => {
    const { type, kind } = row
    if (type === 'attempt') return { type, step: row.step, phase: kind }
    if (type === 'end') return { type, state: kind }
    return { ...row, type, stage: Number(row.stage) }
  })
}

export async function addTrigger(
  store: Store,
  name: string,
  event: string,
  when: string,
  statement: string,
): Promise<void> {
  const trigger = `create trigger ${name} after ${event} for each row ${when}`
  if (store.dialect.name === 'postgres') {
    await store.execute(
      `create function ${name}() returns trigger language plpgsql as $$ begin ${statement}; return null; end $$`,
    )
    await store.execute(`${trigger} execute function ${name}()`)
  } else await store.execute(`${trigger} begin ${statement}; end`)
}
