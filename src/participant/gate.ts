/** The barrier's SQL. The gate is the row that stores a saga's highest epoch; see participant.ts. */
import { HoldfastError } from '../core/errors/errors.ts'
import { type Sql, sql } from '../store/sql/sql.ts'
import type { Store, Transaction } from '../store/store.ts'
import { describeStepCall, type StepCall, type StepPhase } from './step.ts'

/** How often to refresh the timestamp of a saga's epoch row, so that the row is not pruned while in use. */
const REFRESH_MS = 3_600_000

/** Returns the value of the `phase` column. It is unambiguous, because a phase never contains a slash. */
export function stepRowKey(step: string, phase: StepPhase): string {
  return `${step}/${phase}`
}

/**
 * Checks the call's epoch and inserts `rows`, skipping existing rows. Returns the inserted phases. The saga's
 * highest epoch is stored in a separate row, called the gate.
 *
 * One upsert does all this. It inserts the gate, or updates it unless the stored epoch is newer. Either way,
 * the gate stays locked until COMMIT. If a stale attempt waits here for a newer attempt, PostgreSQL checks
 * the WHERE clause again after the wait, so the stale attempt is rejected. At stricter isolation levels it
 * fails with a serialization failure (40001) and is retried. The same WHERE clause skips existing step rows,
 * so RETURNING omits them.
 *
 * Calls of one saga cannot deadlock here, because they all lock the gate first. The update changes no indexed
 * column, so it adds no index entries. Two inserts in a WITH query would take twice as long.
 * @throws STALE_EPOCH if the gate has a newer epoch. The inserted rows are deleted first.
 */
export async function passGate(
  tx: Transaction,
  scope: string,
  call: StepCall,
  rows: readonly { readonly phase: StepPhase; readonly result: string | null }[],
  retentionMs: bigint,
): Promise<Set<StepPhase>> {
  const { step } = call
  const found = await tx.query<{ phase: string }>(gateStatement(tx.store, scope, call, rows, retentionMs))
  const phases = found.map((row) => row.phase)
  const inserted = new Set(
    rows.map((row) => row.phase).filter((phase) => phases.includes(stepRowKey(step, phase))),
  )
  if (!phases.includes('')) {
    await deleteStepRows(tx, scope, call, inserted)
    await throwStaleEpoch(tx, scope, call)
  }
  return inserted
}

/**
 * Builds the upsert for `passGate`. Most calls insert exactly one step row. That case has its own template,
 * so that its SQL text is built only once.
 */
function gateStatement(
  { table, dialect: { nowMs } }: Store,
  scope: string,
  { saga, step, epoch }: StepCall,
  rows: readonly { readonly phase: StepPhase; readonly result: string | null }[],
  retentionMs: bigint,
): Sql {
  const records = table('idempotency_record')
  const keyed = rows.map(({ phase, result }) => ({ key: stepRowKey(step, phase), result }))
  const [only] = keyed
  if (keyed.length === 1 && only !== undefined)
    return sql`
      insert into ${records} ${COLUMNS}
        (${scope}, ${saga}, '', ${epoch}, null, ${nowMs}, ${retentionMs}),
        (${scope}, ${saga}, ${only.key}, ${epoch}, ${only.result}, ${nowMs}, ${retentionMs})
      ${ON_CONFLICT}`
  const steps = keyed.map(
    ({ key, result }) => sql`, (${scope}, ${saga}, ${key}, ${epoch}, ${result}, ${nowMs}, ${retentionMs})`,
  )
  return sql`
    insert into ${records} ${COLUMNS}
      (${scope}, ${saga}, '', ${epoch}, null, ${nowMs}, ${retentionMs})${sql.join(steps, '')}
    ${ON_CONFLICT}`
}

const COLUMNS = sql.raw('as present (scope, id, phase, epoch, result, recorded_at_ms, retention_ms) values')

const ON_CONFLICT = sql.raw(
  `on conflict (scope, id, phase) do update set epoch = excluded.epoch,
    retention_ms = case
      when present.retention_ms < excluded.retention_ms then excluded.retention_ms
      else present.retention_ms
    end,
    recorded_at_ms = case when present.recorded_at_ms < excluded.recorded_at_ms - ${REFRESH_MS}
      then excluded.recorded_at_ms else present.recorded_at_ms end
    where present.phase = '' and present.epoch <= excluded.epoch
    returning phase`,
)

/** Deletes the step rows that this call inserted, in case the caller catches the error and commits. */
export async function deleteStepRows(
  tx: Transaction,
  scope: string,
  { saga, step }: StepCall,
  phases: ReadonlySet<StepPhase>,
): Promise<void> {
  if (phases.size === 0) return
  const { dialect } = tx.store
  const keys = [...phases].map((phase) => stepRowKey(step, phase))
  await tx.execute(sql`
    delete from ${tx.store.table('idempotency_record')}
    where scope = ${scope}
      and id = ${saga}
      and ${dialect.isOneOf(sql.ident('phase'), 'text', keys)}`)
}

/** Reads the stored results of the given phases. Call `passGate` first, to lock the saga. */
export async function findPhaseRows(
  tx: Transaction,
  scope: string,
  { saga, step }: StepCall,
  phases: readonly StepPhase[],
): Promise<Map<StepPhase, string | null>> {
  const keys = phases.map((phase) => stepRowKey(step, phase))
  const rows = await tx.query<{ phase: string; result: string | null }>(sql`
    select phase, result
    from ${tx.store.table('idempotency_record')}
    where scope = ${scope}
      and id = ${saga}
      and ${tx.store.dialect.isOneOf(sql.ident('phase'), 'text', keys)}`)
  return new Map(rows.map((row) => [phases[keys.indexOf(row.phase)] as StepPhase, row.result] as const))
}

async function throwStaleEpoch(tx: Transaction, scope: string, call: StepCall): Promise<never> {
  const [gate] = await tx.query<{ epoch: string | number | bigint }>(sql`
    select epoch
    from ${tx.store.table('idempotency_record')}
    where scope = ${scope}
      and id = ${call.saga}
      and phase = ''`)
  throw new HoldfastError('STALE_EPOCH', {
    subject: describeStepCall(call),
    presented: call.epoch,
    current: gate === undefined ? undefined : BigInt(gate.epoch),
  })
}
