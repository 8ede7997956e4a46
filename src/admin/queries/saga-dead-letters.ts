import { parseJsonOr } from '../../core/validation/json.ts'
import { sql } from '../../store/sql/sql.ts'
import { MESSAGE_HEADERS, replyKey } from '../../work/saga/message-step.ts'
import type { SagaDeadLetter } from '../model.ts'
import { limited } from '../paging/content.ts'
import type { BoundedReader } from '../paging/reader.ts'
import { type PositionedRow, readRows } from '../paging/scan.ts'
import { SUMMARY, type SummaryRow, scanDeadLetters, toDeadLetterSummary } from './dead-letters.ts'

const DEAD_LETTERS_PER_KEY_MAX = 100
const HEADERS_BYTES_MAX = 16_384

export interface AwaitedReply {
  readonly step: string
  /** Identifies the sending saga in the headers of the command and its reply. */
  readonly caller: string
  readonly commandKey: string | null
}

/**
 * Finds dead letters that keep a saga step waiting: the step's command or its reply. Looks them up by message
 * key, then checks their headers to exclude other steps and earlier sagas with the same id.
 */
export async function findSagaDeadLetters(
  reader: BoundedReader,
  awaited: readonly AwaitedReply[],
): Promise<SagaDeadLetter[]> {
  const deadLetters: SagaDeadLetter[] = []
  const keys = new Set(
    awaited.flatMap(({ caller, commandKey }) => [replyKey(caller), commandKey ?? []].flat()),
  )
  for (const key of keys) {
    const rows = await readRows<SummaryRow & PositionedRow & { headers: string | null }>(
      reader,
      await scanDeadLetters(reader, { key }),
      sql`${SUMMARY}, ${limited('headers', HEADERS_BYTES_MAX)}`,
      { limit: DEAD_LETTERS_PER_KEY_MAX },
    )
    for (const row of rows) {
      const headers = (parseJsonOr(row.headers ?? '{}', null) ?? {}) as Record<string, unknown>
      const call = awaited.find(
        ({ caller, step }) =>
          headers[MESSAGE_HEADERS.saga] === caller && headers[MESSAGE_HEADERS.step] === step,
      )
      const role = headers[MESSAGE_HEADERS.phase] === undefined ? 'reply' : 'command'
      if (call !== undefined) deadLetters.push({ ...toDeadLetterSummary(reader, row), step: call.step, role })
    }
  }
  return deadLetters
}
