/** Reads what the participants in this database have done for a saga. participant/participant.ts writes these rows. */
import { parseJsonOr } from '../../core/validation/json.ts'
import { decodeStepState } from '../../participant/result-encoding.ts'
import { forwardOf, STEP_PHASES, type StepPhase } from '../../participant/step.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { parseIdentity } from '../../work/rows/rows.ts'
import type { RecordedStep } from '../model.ts'
import { redactText } from '../paging/content.ts'
import type { BoundedReader } from '../paging/reader.ts'

const SCOPE_PREFIX = 'participant/'
/** The maximum number of rows to read from one range of the primary key. */
const ROWS_MAX = 200

interface StepRow {
  readonly scope: string
  readonly id: string
  /** The step and its phase, such as `charge/do`. */
  readonly phase: string
  /** The stored result if it is a marker, such as that of a refusal. */
  readonly mark: string | null
  readonly recorded_at_ms: unknown
}

/** Returns the steps of a saga and of its children, oldest first. `sagaId` may have the suffix that logs print. */
export async function findRecordedSteps(
  reader: BoundedReader,
  sagaId: string,
): Promise<{ steps: RecordedStep[]; hasMore: boolean }> {
  const scopes = (await reader.store.read<{ found: string }>(participantScopes(reader.store))).map(
    ({ found }) => found,
  )
  let found = await readRowsOfSaga(reader, scopes, sagaId)
  const withoutSuffix = parseIdentity(sagaId)?.id
  if (found.rows.length === 0 && withoutSuffix) found = await readRowsOfSaga(reader, scopes, withoutSuffix)
  const steps = found.rows.flatMap((row) => toStep(reader, row, found.rows) ?? [])
  const rank = ({ phase }: RecordedStep) => STEP_PHASES.indexOf(phase)
  return { steps: steps.sort((a, b) => a.atMs - b.atMs || rank(a) - rank(b)), hasMore: found.hasMore }
}

/**
 * Selects the participants' scopes as `found`, with one index lookup for each. `participant0` ends the range, because `0`
 * follows `/` in byte order.
 */
export function participantScopes(store: Store): Sql {
  const next = (after: Sql) => sql`(
    select scope
    from ${store.table('idempotency_record')}
    where scope > ${after}
      and scope < 'participant0'
    order by scope
    limit 1
  )`
  return sql`
    with recursive walk (found) as (
      select ${next(sql`${SCOPE_PREFIX}`)}
      union all
      select ${next(sql`walk.found`)} from walk where found is not null
    )
    select found from walk where found is not null`
}

/**
 * Reads the rows of a saga and its children. Participants record a saga as `ID~SUFFIX`, and its children as
 * `ID/STEP~SUFFIX`. The plain id is matched too, because callers other than Holdfast's sagas need not add a
 * suffix.
 */
async function readRowsOfSaga(reader: BoundedReader, scopes: readonly string[], sagaId: string) {
  const ranges: StepRow[][] = []
  for (const scope of scopes)
    for (const range of [
      sql`id = ${sagaId}`,
      sql`id > ${`${sagaId}~`} and id < ${`${sagaId}~~`}`,
      sql`id > ${`${sagaId}/`} and id < ${`${sagaId}0`}`,
    ])
      ranges.push(await readRange(reader, scope, range))
  const isOfSaga = ({ id }: StepRow) => !id.startsWith(`${sagaId}~`) || parseIdentity(id)?.id === sagaId
  return { rows: ranges.flat().filter(isOfSaga), hasMore: ranges.some(({ length }) => length > ROWS_MAX) }
}

function readRange({ store }: BoundedReader, scope: string, range: Sql): Promise<StepRow[]> {
  return store.read(sql`
    select scope, id, phase, recorded_at_ms, case when result like '!%' then result end as mark
    from ${store.table('idempotency_record')}
    where scope = ${scope}
      and ${range}
    order by id, phase
    limit ${ROWS_MAX + 1}`)
}

/**
 * Returns undefined for a row that records no call, such as the row on which a participant checks the saga's
 * epoch.
 */
function toStep(reader: BoundedReader, row: StepRow, all: readonly StepRow[]): RecordedStep | undefined {
  const slash = row.phase.lastIndexOf('/')
  const step = row.phase.slice(0, slash)
  const phase = row.phase.slice(slash + 1) as StepPhase
  if (!STEP_PHASES.includes(phase)) return undefined
  const forward = all.find(
    (other) =>
      other.scope === row.scope && other.id === row.id && other.phase === `${step}/${forwardOf(phase)}`,
  )
  const state = decodeStepState(forward?.mark ?? null)
  const participant = row.scope.slice(SCOPE_PREFIX.length)
  const call = { sagaId: row.id, participant, step, phase, atMs: Number(row.recorded_at_ms) }
  if (state.kind !== 'refused' || row !== forward)
    return { ...call, outcome: state.kind === 'result' ? 'done' : 'skipped', reason: null }
  const { reason = '' } = parseJsonOr(state.text, {}) as { reason?: string }
  return { ...call, outcome: 'refused', reason: redactText(reader, reason, { kind: 'error', name: step }) }
}
