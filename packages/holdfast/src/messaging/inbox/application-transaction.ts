import { HoldfastError } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { Deadline } from '../../store/engine/deadline.ts'
import type { Store, Transaction } from '../../store/index.ts'
import { joinIn, requireTransaction } from '../../store/orm/call-in.ts'
import { PrioritySemaphore } from '../../store/priority-semaphore.ts'
import type { OpenTransaction } from './consumer-options.ts'
import { waitForTurn } from './handler-turns.ts'

/**
 * Runs one attempt. `tx` and `handle` are the same transaction: Holdfast uses `tx`, and the
 * handler receives `handle`.
 */
export type Attempt<T> = (tx: Transaction, handle: unknown, signal: AbortSignal) => Promise<T>

const subject = 'the transaction option of a consumer'
const sqliteWriters = new WeakMap<Store, PrioritySemaphore>()

/**
 * Runs an attempt in a transaction that the application opens. Resolves only if that transaction has
 * committed, because the message is acknowledged next.
 */
export async function inApplicationTransaction<T>(
  store: Store,
  open: OpenTransaction,
  attempt: Attempt<T>,
  { timeoutMs, signal: stopping }: { readonly timeoutMs: number; readonly signal: AbortSignal },
): Promise<T> {
  const leave = await waitForSqliteTurn(store, stopping)
  const deadline = new Deadline(
    timeoutMs,
    () => new HoldfastError('TRANSACTION_TIMEOUT', { timeoutMs }),
    stopping,
  )
  const { signal } = deadline
  let running: Promise<T> | undefined
  let isCommitted = false

  async function work(handle: unknown): Promise<T> {
    signal.throwIfAborted()
    const found = requireTransaction(subject, handle)
    return joinIn(handle as object, found, { subject, store, hasCallback: true }, async (tx) => {
      const result = await orAbort(attempt(tx, handle, signal), signal).catch((error: unknown) => {
        // The handler may still be running. Block its later writes: after the ROLLBACK, they would be
        // autocommitted or become part of the next transaction on this connection.
        if (signal.aborted) found.revoke?.()
        throw error
      })
      // Check that the transaction can still commit. If the handler has ignored an SQL error, PostgreSQL
      // would silently turn the COMMIT into a ROLLBACK.
      await tx.query('select 1')
      isCommitted = tx.isSync // a synchronous driver does not report COMMIT
      tx.membership.afterCommit(() => {
        isCommitted = true
      })
      return result
    })
  }

  async function run(): Promise<void> {
    try {
      await open((handle) => {
        running = work(handle)
        running.catch(() => {}) // reported below
        return running
      })
    } catch (cause) {
      if (running !== undefined) throw cause
      throw new HoldfastError(
        'STORE_UNAVAILABLE',
        { reason: `${subject} could not begin a transaction` },
        { cause },
      )
    } finally {
      leave?.()
    }
  }

  try {
    await orAbort(run(), signal)
    const result = await running
    if (isCommitted) return result as T
    throw new HoldfastError('CONFIG_INVALID', {
      subject,
      problems: [
        'the transaction was not committed; run the "work" callback in a new transaction, and return the promise of that transaction',
      ],
    })
  } finally {
    deadline.clear()
  }
}

/**
 * On SQLite, waits until no other handler has an open transaction. Concurrent transactions are unsafe there:
 * some libraries run them on one connection, and others block the process while they wait for the write lock.
 */
async function waitForSqliteTurn(store: Store, signal: AbortSignal): Promise<(() => void) | undefined> {
  if (!store.dialect.singleWriter) return undefined
  const turns = sqliteWriters.get(store) ?? new PrioritySemaphore(1)
  sqliteWriters.set(store, turns)
  const leave = turns.tryEnter() ?? (await waitForTurn(turns, signal))
  await new Promise(setImmediate) // lets the store's running transaction release the write lock
  return leave
}
