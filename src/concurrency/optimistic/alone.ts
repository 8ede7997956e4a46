/** Tries a versioned update as one statement without a transaction, which saves a round trip. */
import { isHoldfastError } from '../../core/errors/errors.ts'
import { engineOf } from '../../store/orm/engine-of.ts'
import type { Store, TransactionOptions } from '../../store/store.ts'
import { isBesideTransaction } from '../../store/transaction/enclosing-scope.ts'
import { guardSources } from '../../store/transaction/guards/guard-context.ts'
import { datesInDoubt } from './ambiguous-dates.ts'
import { mayRemember } from './binding.ts'
import { shapeOf } from './shape.ts'
import {
  type Compared,
  fitsShortForms,
  NEEDS_TRANSACTION,
  parametersOf,
  rememberedStatement,
  selectIfSuits,
  type Update,
} from './statements.ts'

/** A lock that is granted in the meantime must not add a check, which could only fail after the commit. */
const UNGUARDED: TransactionOptions = { mayLackTables: true }

/**
 * Unless this returns a version, nothing was written, and the caller must run the update in a transaction. That either
 * applies it or finds the reason. A lost connection or a timeout is thrown, and never leads to that repeat.
 */
export async function tryAlone(
  store: Store,
  update: Update,
  mode: TransactionOptions,
): Promise<{ version: string } | 'not-tried' | 'not-applied'> {
  const shape = mayRunAlone(store, update, mode) && shapeOf(store, update.at, update.key, update.changes)
  if (!shape || shape.suits.get('alone') === false) return 'not-tried'
  const types = shape.trusted
  const parameters = types?.hasTypes && fitsShortForms(update, types) && parametersOf(update, types)
  if (!types || !parameters) return 'not-tried'
  const statement = rememberedStatement(store, update, types, 'alone', parameters)
  try {
    // Asking first keeps an error out of the server's log for each table that has a trigger.
    if (!shape.suits.has('alone'))
      shape.suits.set('alone', (await store.read(selectIfSuits(store, update.at, 'alone'))).length > 0)
    if (!shape.suits.get('alone') || !shape.admitStatement('alone')) return 'not-tried'
    const [row] = await store.autocommit<Pick<Compared, 'version'>>(statement, UNGUARDED)
    return row?.version ? { version: row.version } : 'not-applied'
  } catch (error) {
    if (!isHoldfastError(error, 'STATEMENT_FAILED')) throw error
    const { message = '' } = Object(error.cause) as Partial<Error>
    if (message.includes(NEEDS_TRANSACTION) || !shape.suits.has('alone')) shape.suits.set('alone', false)
    return 'not-applied'
  }
}

/**
 * A library's settings only apply to its own transactions, and a guard, such as the fence of a lock, needs one too.
 * A pooler may keep the statement in its queue, where no cancel request can prove that a timeout has stopped it.
 */
function mayRunAlone(store: Store, update: Update, { application }: TransactionOptions): boolean {
  return (
    store.dialect.name === 'postgres' &&
    !application &&
    engineOf(store).mayHavePooler === false &&
    !guardSources()?.length &&
    !isBesideTransaction() &&
    mayRemember(update) &&
    datesInDoubt(store, [...Object.entries(update.key), ...Object.entries(update.changes)]).length === 0
  )
}
