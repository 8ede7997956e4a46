import { recordError } from '../../core/error-record.ts'
import { ascendingUuid } from '../../core/text/uuid.ts'
import type { InsertColumn } from '../../store/sql/dialect.ts'
import type { Transaction } from '../../store/store.ts'
import type { Message } from '../broker/broker.ts'

/** A message that failed permanently, and the reason. */
export interface NewDeadLetter {
  /** `outbox/<name>` or `inbox/<group>`. */
  readonly source: string
  readonly message: Pick<Message, 'id' | 'topic' | 'key' | 'payload' | 'headers'> & {
    readonly publishedAtMs: number | null
  }
  readonly attempts: number
  readonly error: unknown
  /** The partition in which the message is retried. Required for an outbox, optional for an inbox. */
  readonly partition?: number | null
}

const COLUMNS: readonly InsertColumn[] = [
  { name: 'id', type: 'text' },
  { name: 'source', type: 'text' },
  { name: 'partition_no', type: 'integer' },
  { name: 'attempts', type: 'integer' },
  { name: 'published_at_ms', type: 'bigint' },
  { name: 'message_id', type: 'text' },
  { name: 'topic', type: 'text' },
  { name: 'message_key', type: 'text' },
  { name: 'payload', type: 'text' },
  { name: 'headers', type: 'text' },
  { name: 'reason', type: 'text' },
  { name: 'cause', type: 'text' },
  { name: 'error', type: 'text' },
]

/** Stores one dead letter in the transaction. Returns its id. */
export async function putDeadLetter(tx: Transaction, deadLetter: NewDeadLetter): Promise<string> {
  const [id] = await putDeadLetters(tx, [deadLetter])
  return id as string
}

/** Stores dead letters with one statement. Returns their ids. */
export async function putDeadLetters(
  tx: Transaction,
  deadLetters: readonly NewDeadLetter[],
): Promise<string[]> {
  const { store } = tx
  const rows = deadLetters.map(({ source, message, attempts, error, partition = null }) => {
    return [
      ascendingUuid(store.clock.now()),
      source,
      partition,
      attempts,
      message.publishedAtMs === null ? null : Math.trunc(message.publishedAtMs),
      message.id,
      message.topic,
      message.key,
      message.payload,
      Object.keys(message.headers).length === 0 ? null : JSON.stringify(message.headers),
      ...errorColumns(error),
    ]
  })
  if (rows.length > 0) await tx.execute(store.dialect.insertRows(store.table('dead_letter'), COLUMNS, rows))
  return rows.map(([id]) => id as string)
}

/** Returns the values of the columns `reason`, `cause` and `error`. */
export function errorColumns(thrown: unknown): [reason: string, cause: string, error: string] {
  const record = recordError(thrown)
  return [record.headline, record.group ?? '', JSON.stringify(record)]
}
