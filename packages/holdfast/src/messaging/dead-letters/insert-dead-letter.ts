import { randomUUID } from 'node:crypto'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isCount, isName, isObject, isText, show } from '../../core/validation/arguments.ts'
import { isTransaction } from '../../store/arguments.ts'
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
  { name: 'error_code', type: 'text' },
  { name: 'stack', type: 'text' },
  { name: 'reason_pattern', type: 'text' },
]

/** Stores one dead letter in the transaction. Returns its id. */
export async function putDeadLetter(tx: Transaction, deadLetter: NewDeadLetter): Promise<string> {
  checkArguments(
    'putDeadLetter',
    isTransaction(tx),
    isObject('deadLetter', deadLetter),
    isObject('deadLetter.message', deadLetter?.message),
  )
  checkArguments(
    'putDeadLetter',
    isName('source', deadLetter.source, 300),
    isCount('attempts', deadLetter.attempts, 0, 2 ** 31 - 1),
    isObject('deadLetter.message.headers', deadLetter.message.headers),
    isText('deadLetter.message.payload', deadLetter.message.payload),
  )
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
    const { reason, errorCode, stack } = describeError(error)
    return [
      randomUUID(),
      source,
      partition,
      attempts,
      message.publishedAtMs === null ? null : Math.trunc(message.publishedAtMs),
      message.id,
      message.topic,
      message.key,
      message.payload,
      Object.keys(message.headers).length === 0 ? null : JSON.stringify(message.headers),
      reason,
      errorCode,
      stack,
      patternOf(reason),
    ]
  })
  if (rows.length > 0) await tx.execute(store.dialect.insertRows(store.table('dead_letter'), COLUMNS, rows))
  return rows.map(([id]) => id as string)
}

/**
 * Replaces each word that contains a digit with `#`, so that errors which differ only in ids or numbers can
 * be grouped.
 */
export function patternOf(reason: string): string {
  return reason.replace(/[\w-]+/g, (word) => (/\d/.test(word) ? '#' : word)) || 'no reason is recorded'
}

const REASON_MAX = 1_000
const STACK_MAX = 8_000
const CAUSES_MAX = 5

/**
 * Converts an error to text that any database can store. Truncates it, and replaces NUL and unpaired
 * surrogates.
 */
export function describeError(error: unknown): {
  reason: string
  errorCode: string | null
  stack: string | null
} {
  if (!(error instanceof Error))
    return { reason: storable(textOf(error), REASON_MAX), errorCode: null, stack: null }
  const code = isHoldfastError(error) ? error.code : (error as { code?: unknown }).code
  const stacks: string[] = []
  for (let e: unknown = error, i = 0; e instanceof Error && i < CAUSES_MAX; e = e.cause, i++) {
    stacks.push(e.stack ?? `${e.name}: ${e.message}`)
  }
  return {
    reason: storable(`${error.name}: ${error.message}`, REASON_MAX),
    errorCode: typeof code === 'string' || typeof code === 'number' ? storable(String(code), 100) : null,
    stack: storable(stacks.join('\ncaused by '), STACK_MAX),
  }
}

function storable(text: string, lengthMax: number): string {
  return text.slice(0, lengthMax).replaceAll('\0', '\u2400').toWellFormed()
}

/** Converts any thrown value to text. `String` alone would fail for an object without a prototype. */
function textOf(thrown: unknown): string {
  try {
    return String(thrown)
  } catch {
    return show(thrown)
  }
}
