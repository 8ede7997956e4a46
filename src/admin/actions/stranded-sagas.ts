/** Finds the sagas that would wait forever if an action took these messages away, and tells them afterwards. */
import { parseJsonOr } from '../../core/validation/json.ts'
import { outboxOf } from '../../messaging/dead-letters/source.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { announceLoss } from '../../work/rows/lost-messages.ts'
import { callerOf, parseIdentity, STAGE } from '../../work/rows/rows.ts'
import { replyName } from '../../work/rows/signals.ts'
import { MESSAGE_HEADERS } from '../../work/saga/message-step.ts'
import { numberOrNull } from '../paging/reader.ts'

/** Matches the rows whose column `headers` may be that of a saga's command or reply. */
export const IS_OF_SAGA = sql`headers like ${`%"${MESSAGE_HEADERS.step}"%`}`

export interface TakenMessage {
  readonly id: string
  /** `outbox/<name>` or `inbox/<group>`. */
  readonly source: string
  readonly headers: string | null
}

export interface StrandedSaga {
  readonly id: string
  readonly caller: string
  readonly step: string
  readonly role: 'command' | 'reply'
  /** Undefined if the saga is not in this store. */
  readonly incarnation?: number
}

/** Maps the id of each message that a saga waits for, or may wait for in another database, to that saga. */
export async function findStranded(
  store: Store,
  messages: readonly TakenMessage[],
): Promise<Map<string, StrandedSaga>> {
  const awaited = messages.flatMap((message) => {
    const saga = sagaOf(message)
    return saga === undefined ? [] : [{ message, saga }]
  })
  const rows = await readOpenSteps(store, [...new Set(awaited.map(({ saga }) => saga.id))])
  const bySaga = Map.groupBy(rows, ({ id }) => id)
  const stranded = new Map<string, StrandedSaga>()
  for (const { message, saga } of awaited) {
    const steps = bySaga.get(saga.id) ?? []
    const open = steps.find(({ step, caller }) => step === saga.step && caller === saga.caller)
    if (open !== undefined) stranded.set(message.id, { ...saga, incarnation: open.incarnation })
    // Only a saga of this store sends its command through this outbox, or receives its reply from this inbox.
    else if (steps.length === 0 && (saga.role === 'command') === (outboxOf(message.source) === undefined))
      stranded.set(message.id, saga)
  }
  return stranded
}

export function risksOf(sagas: readonly StrandedSaga[]): string[] {
  return sagas.map(({ id, step, incarnation }) =>
    incarnation === undefined
      ? `the saga "${id}" of another database may wait for the reply to "${step}", and is not told that none will come`
      : `the saga "${id}" waits for the reply to "${step}", and becomes stuck unless that step has a timeout`,
  )
}

/** `deed` completes the sentence "an operator has … its command". */
export async function tellStranded(
  tx: Transaction,
  sagas: readonly StrandedSaga[],
  deed: string,
): Promise<void> {
  for (const { id, incarnation, caller, step, role } of sagas)
    if (incarnation !== undefined)
      await announceLoss(
        tx,
        { id, incarnation },
        replyName({ incarnation }, caller, step),
        `an operator has ${deed} its ${role}`,
      )
}

/** Returns undefined for an ordinary message, and for a command that expects no reply. */
function sagaOf({ headers }: TakenMessage): StrandedSaga | undefined {
  const header = Object(parseJsonOr(headers ?? '{}', {})) as Record<string, unknown>
  const [caller, step] = [header[MESSAGE_HEADERS.saga], header[MESSAGE_HEADERS.step]]
  const role = header[MESSAGE_HEADERS.phase] === undefined ? 'reply' : 'command'
  if (typeof caller !== 'string' || typeof step !== 'string') return undefined
  if (role === 'command' && header[MESSAGE_HEADERS.replyTopic] === undefined) return undefined
  return { id: parseIdentity(caller)?.id ?? caller, caller, step, role }
}

/** Returns one row for each step of these sagas that waits for a reply, and a row without a step for any other saga. */
async function readOpenSteps(store: Store, ids: readonly string[]) {
  if (ids.length === 0) return []
  const rows = await store.read<{
    id: string
    incarnation: unknown
    retry_id: unknown
    step: string | null
    caller: string | null
  }>(sql`
    select s.id, s.incarnation, s.retry_id, c.step, c.caller
    from ${store.table('work')} as s
    left join ${store.table('work_call')} as c
      on c.incarnation = s.incarnation
      and c.kind = 'message'
      and c.stage = ${STAGE.begun}
      and s.ended_at_ms is null
    where ${store.dialect.isOneOf(sql`s.id`, 'text', ids)}`)
  return rows.map(({ id, step, caller, ...row }) => {
    const incarnation = Number(row.incarnation)
    return {
      id,
      incarnation,
      step,
      caller: caller ?? callerOf({ id, incarnation, retryId: numberOrNull(row.retry_id) }),
    }
  })
}
