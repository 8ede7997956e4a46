import * as v from 'valibot'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isFunction, isObject, isText } from '../../core/validation/arguments.ts'
import { encodeJson } from '../../core/validation/json.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { callIn } from '../../store/orm/call-in.ts'
import { sql } from '../../store/sql/sql.ts'
import type { AnyTransaction, Transaction } from '../../store/store.ts'
import { type EffectOptions, recordEffect } from './record.ts'
import { type EffectKey, recordKeyEntries } from './record-key.ts'

/** The maximum size of an idempotency record's result, encoded as JSON. */
const RESULT_LIMIT_BYTES = 1_000_000

const RecordKeySchema = v.object(recordKeyEntries)

/**
 * Stores the result of an idempotency record, so that `recordEffect` can return it for duplicates. Call this
 * function only after `recordEffect` has returned `first`, in the same transaction.
 * @throws CONFIG_INVALID if the idempotency record is not recorded
 */
export function storeEffectResult(
  tx: AnyTransaction,
  record: EffectKey,
  result: string | null,
): Promise<void> {
  return callIn(tx, { subject: 'storeEffectResult' }, (open) => storeResult(open, record, result))
}

async function storeResult(tx: Transaction, record: EffectKey, result: string | null): Promise<void> {
  checkArguments('storeEffectResult', isObject('record', record), result === null || isText('result', result))
  const { scope, id, phase = '' } = record
  resolveOptions('storeEffectResult', RecordKeySchema, { scope, id, phase })
  const changed = await tx.execute(
    sql`update ${tx.store.table('idempotency_record')} set result = ${result}
      where scope = ${scope} and id = ${id} and phase = ${phase}`,
  )
  if (changed === 0)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'storeEffectResult',
      problems: ['no such idempotency record exists; call recordEffect first'],
    })
}

/**
 * Runs `work` and stores its result if this transaction is the first to write the idempotency record. For a
 * duplicate, returns the stored result without running `work`.
 *
 * The idempotency record, the writes of `work` and the result commit atomically. The result always passes
 * through JSON, even on the first call: a Date becomes a string, and `undefined` becomes null.
 * @throws STALE_EPOCH; PAYLOAD_INVALID if the result cannot be encoded as JSON
 */
export function once<T>(
  tx: AnyTransaction,
  record: EffectOptions,
  work: () => Promise<T>,
): Promise<{ kind: 'first' | 'repeated'; result: T }> {
  return callIn(tx, { subject: 'once', hasCallback: true }, (open) => runOnce<T>(open, record, work))
}

async function runOnce<T>(
  tx: Transaction,
  record: EffectOptions,
  work: () => Promise<T>,
): Promise<{ kind: 'first' | 'repeated'; result: T }> {
  checkArguments('once', isObject('record', record), isFunction('work', work))
  const recorded = await recordEffect(tx, record)
  if (recorded.kind === 'repeated') {
    return { kind: 'repeated', result: JSON.parse(recorded.result ?? 'null') as T }
  }
  try {
    const text = encodeJson(
      `result of idempotency record "${record.id}"`,
      (await work()) ?? null,
      RESULT_LIMIT_BYTES,
    )
    await storeEffectResult(tx, record, text)
    return { kind: 'first', result: JSON.parse(text) as T }
  } catch (error) {
    // Delete the idempotency record, because the caller might catch the error and commit. The DELETE fails if
    // the transaction is already aborted, but the rollback then removes the row.
    await deleteIdempotencyRecord(tx, record).catch(() => {})
    throw error
  }
}

async function deleteIdempotencyRecord(tx: Transaction, { scope, id, phase = '' }: EffectKey): Promise<void> {
  await tx.execute(
    sql`delete from ${tx.store.table('idempotency_record')} where scope = ${scope} and id = ${id} and phase = ${phase}`,
  )
}
