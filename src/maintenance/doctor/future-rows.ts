import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { printAge } from '../../core/text/print-age.ts'
import { CLOCK_TOLERANCE_MS } from '../../core/time/clock-tolerance.ts'
import { FENCE_RETENTION_MS } from '../../primitives/fence/fence-statements.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { type DoctorFinding, note, ok, warning } from './finding.ts'

interface StoredTimes {
  /** The columns that identify a row in the output of `holdfast doctor`. */
  readonly key: readonly string[]
  /** Columns with the time of a past event. */
  readonly past?: readonly string[]
  /**
   * Columns with a deadline that should be in the near future. Do not list a column whose deadline can be
   * arbitrarily far ahead, such as the end of a saga's sleep.
   */
  readonly near?: readonly string[]
  /** The time-to-live column. A row is reported if its deadline is further away than its time to live. */
  readonly ttl?: string
}

export const STORED_TIMES: Readonly<Record<string, StoredTimes>> = {
  lease: { key: ['scope', 'name'], past: ['vacated_at_ms'], near: ['until_ms'], ttl: 'ttl_ms' },
  heartbeat: { key: ['id'], near: ['until_ms'], ttl: 'ttl_ms' },
  lock: { key: ['name'], past: ['changed_ms'] },
  fence: { key: ['resource'], near: ['expires_at_ms'] },
  idempotency_record: { key: ['scope', 'id'], past: ['recorded_at_ms'] },
  outbox: { key: ['message_id'], past: ['published_at_ms'] },
  outbox_later: { key: ['message_id'], past: ['published_at_ms'] },
  outbox_parked: { key: ['message_id'], past: ['published_at_ms'] },
  outbox_key_queue: { key: ['name', 'key_queue'], near: ['due_at_ms'] },
  dead_letter: { key: ['id'], past: ['failed_at_ms'] },
  inbox_attempt: { key: ['scope', 'id'], past: ['started_at_ms'] },
  inbox_session: { key: ['scope', 'partition_no'], past: ['position_at_ms'] },
  inbox_parked: { key: ['message_id'], past: ['parked_at_ms'] },
  consumer: { key: ['topic', 'name'], past: ['deployed_at_ms', 'rejected_at_ms'] },
  queue_message: { key: ['message_id'], past: ['appended_at_ms'] },
  queue_pending: { key: ['group_id', 'log_offset'], past: ['appended_at_ms'] },
  two_phase: { key: ['id'], past: ['begun_at_ms', 'decided_at_ms', 'finished_at_ms'] },
  two_phase_log: { key: ['name'], past: ['pruned_before_ms'] },
  two_phase_receipt: { key: ['id', 'participant'], past: ['begun_at_ms'] },
  two_phase_pruned: { key: ['log', 'participant'], past: ['before_ms'] },
  work: {
    key: ['id'],
    past: ['started_at_ms', 'claimed_at_ms', 'parked_at_ms', 'ended_at_ms', 'mismatched_at_ms'],
  },
  work_call: { key: ['incarnation', 'step'], past: ['began_at_ms', 'settled_at_ms', 'finished_at_ms'] },
  work_signal: { key: ['work_id', 'name'], past: ['sent_at_ms'] },
  work_schedule: { key: ['name'], past: ['last_tick_ms', 'requested_at_ms'] },
  work_request: { key: ['request_id'], past: ['requested_at_ms'] },
  work_rate_window: { key: ['rate_key'], past: ['window_at_ms'] },
  replica_record: { key: ['collection', 'record_key'], past: ['changed_at_ms'] },
  replica_member: {
    key: ['replica'],
    past: ['heard_at_ms', 'pulled_at_ms', 'has_ours_at_ms', 'has_all_at_ms'],
  },
  replica_conflict: { key: ['id'], past: ['at_ms'] },
  audit: { key: ['id'], past: ['at_ms'] },
  history: { key: ['scope'], past: ['at_ms'] },
  replica_ack: { key: ['change_id'], past: ['at_ms'] },
}

const CHECK = 'future-rows'
const NEAR_MS = 900_000
const COUNTED_MAX = 1_000
const NAMED_MAX = 3
/** The timeout per table. The check often scans the whole table, because few timestamps are indexed. */
const TIMEOUT_MS = 5_000

/** Returns one finding for each table that has implausible future timestamps or could not be read. */
export async function findFutureRows(store: Store): Promise<DoctorFinding[]> {
  const findings: DoctorFinding[] = []
  for (const [table, times] of Object.entries(STORED_TIMES)) {
    const name = store.tableName(table)
    try {
      const rows = await readFutureRows(store, table, times)
      if (rows.length > 0) findings.push(describeRows(name, times, rows))
    } catch (error) {
      if (!isHoldfastError(error)) throw error
      // Another check reports missing tables.
      if (error.code !== 'SCHEMA_VERSION_MISMATCH')
        findings.push(note(CHECK, `could not check the times in ${name}`, errorText(error)))
    }
  }
  return findings.length > 0 ? findings : [ok(CHECK, "stored times agree with the store's clock")]
}

type Row = Readonly<Record<string, unknown>>

function readFutureRows(
  store: Store,
  table: string,
  { key, past = [], near = [], ttl }: StoredTimes,
): Promise<readonly Row[]> {
  const now = sql`(select ${store.dialect.nowMs})`
  const columns = [...key, ...past, ...near].map((column) => sql.ident(column))
  const nearMs =
    ttl === undefined
      ? sql`${NEAR_MS + (table === 'fence' ? FENCE_RETENTION_MS : 0)}`
      : sql`${sql.ident(ttl)} + ${CLOCK_TOLERANCE_MS}`
  const conditions = [
    ...past.map((column) => sql`${sql.ident(column)} > ${now} + ${CLOCK_TOLERANCE_MS}`),
    ...near.map((column) => sql`${sql.ident(column)} > ${now} + ${nearMs}`),
  ]
  const select = sql`
    select ${sql.join(columns, ', ')}, ${now} as now_ms
    from ${store.table(table)}
    where ${sql.join(conditions, ' or ')}
    limit ${COUNTED_MAX}`
  return store.transaction((tx) => tx.query<Row>(select), { readOnly: true, timeoutMs: TIMEOUT_MS })
}

function describeRows(
  table: string,
  { key, past = [], near = [], ttl }: StoredTimes,
  rows: readonly Row[],
): DoctorFinding {
  const examples = rows.slice(0, NAMED_MAX).map((row) => {
    const aheadMs = Math.max(...[...past, ...near].map((column) => Number(row[column]))) - Number(row.now_ms)
    return `${JSON.stringify(key.map((column) => row[column]).join('/'))} (${printAge(aheadMs)} ahead)`
  })
  const count = rows.length === COUNTED_MAX ? `at least ${COUNTED_MAX}` : rows.length
  const unless = near.length > 0 && ttl === undefined ? 'unless you have configured such a long time, ' : ''
  return warning(
    CHECK,
    `rows from the future in ${table}: ${count}, for example ${examples.join(', ')}`,
    `${unless}a clock was ahead or the store's clock is behind; ` +
      'correct the wrong clock, then see docs/failures/wrong-clocks.md',
  )
}
