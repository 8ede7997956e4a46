import * as v from 'valibot'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments, isFunction, isObject, isText } from '../../core/validation/arguments.ts'
import { encodeJson } from '../../core/validation/json.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { callIn } from '../../store/orm/call-in.ts'
import { sql } from '../../store/sql/sql.ts'
import type { AnyTransaction, Transaction } from '../../store/transaction/transaction.ts'
import { type EffectKey, effectKeyEntries } from './effect-key.ts'
import { type EffectOptions, recordEffect } from './record.ts'

/** The maximum size of an effect's result, encoded as JSON. */
const RESULT_LIMIT_BYTES = 1_000_000

const EffectKeySchema = v.object(effectKeyEntries)

/**
 * Stores the result of an effect, so that `recordEffect` can return it for duplicates. Call this function
 * only after `recordEffect` has returned `first`, in the same transaction.
 * @throws CONFIG_INVALID if the effect is not recorded
 */
export function storeEffectResult(
  tx: AnyTransaction,
  effect: EffectKey,
  result: string | null,
): Promise<void> {
  return callIn(tx, { subject: 'storeEffectResult', store: 'tables' }, (open) =>
    storeResult(open, effect, result),
  )
}

async function storeResult(tx: Transaction, effect: EffectKey, result: string | null): Promise<void> {
  checkArguments('storeEffectResult', isObject('effect', effect), result === null || isText('result', result))
  const { scope, id, phase = '' } = effect
  resolveOptions('storeEffectResult', EffectKeySchema, { scope, id, phase })
  const changed = await tx.execute(
    sql`update ${tx.store.table('effect')} set result = ${result}
      where scope = ${scope} and id = ${id} and phase = ${phase}`,
  )
  if (changed === 0)
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'storeEffectResult',
      problems: ['no such effect is recorded; call recordEffect first'],
    })
}

/**
 * Runs `work` and stores its result if this transaction is the first to record the effect. For a duplicate,
 * returns the stored result without running `work`.
 *
 * The effect, the writes of `work` and the result commit atomically. The result always passes through JSON,
 * even on the first call: a Date becomes a string, and `undefined` becomes null.
 * @throws STALE_EPOCH; PAYLOAD_INVALID if the result cannot be encoded as JSON
 */
export function once<T>(
  tx: AnyTransaction,
  effect: EffectOptions,
  work: () => Promise<T>,
): Promise<{ kind: 'first' | 'repeated'; result: T }> {
  return callIn(tx, { subject: 'once', store: 'tables', hasCallback: true }, (open) =>
    runOnce<T>(open, effect, work),
  )
}

async function runOnce<T>(
  tx: Transaction,
  effect: EffectOptions,
  work: () => Promise<T>,
): Promise<{ kind: 'first' | 'repeated'; result: T }> {
  checkArguments('once', isObject('effect', effect), isFunction('work', work))
  const recorded = await recordEffect(tx, effect)
  if (recorded.kind === 'repeated') {
    return { kind: 'repeated', result: JSON.parse(recorded.result ?? 'null') as T }
  }
  try {
    const text = encodeJson(`result of effect "${effect.id}"`, (await work()) ?? null, RESULT_LIMIT_BYTES)
    await storeEffectResult(tx, effect, text)
    return { kind: 'first', result: JSON.parse(text) as T }
  } catch (error) {
    // Delete the effect row, because the caller might catch the error and commit. The DELETE fails if the
    // transaction is already aborted, but the rollback then removes the row.
    await deleteEffect(tx, effect).catch(() => {})
    throw error
  }
}

async function deleteEffect(tx: Transaction, { scope, id, phase = '' }: EffectKey): Promise<void> {
  await tx.execute(
    sql`delete from ${tx.store.table('effect')} where scope = ${scope} and id = ${id} and phase = ${phase}`,
  )
}
