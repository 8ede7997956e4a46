import { randomUUID } from 'node:crypto'
import { throwIfAborted } from '../core/abort.ts'
import { type Backoff, backoffMs } from '../core/backoff.ts'
import { channels } from '../core/channels.ts'
import { HoldfastError, isHoldfastError } from '../core/errors.ts'
import { failpoint } from '../core/failpoint.ts'
import { runHooks } from './after-commit.ts'
import { awaitReply } from './await-reply.ts'
import { Deadline } from './deadline.ts'
import type { Session, Statement, StatementResult } from './engine.ts'
import { isRetriable } from './is-retriable.ts'
import { NOT_BEGUN } from './loan.ts'
import { openTransaction, type StoreContext, UNDO_WAIT_MS } from './open-transaction.ts'
import type { OwnScope } from './scope.ts'
import type { TransactionOptions } from './store.ts'
import { resolveTransactionOptions } from './transaction-options.ts'
import { writeWitness } from './witness.ts'

const RETRY_BACKOFF: Backoff = { baseMs: 4, capMs: 250 }

/**
 * Runs `work` in a transaction, and again in a new one as long as the database says that it may be retried.
 * @throws what `work` threw, COMMIT_UNKNOWN, AFTER_COMMIT_FAILED, TRANSACTION_TIMEOUT, CONFIG_INVALID
 */
export function runTransaction<T>(
  ground: StoreContext,
  work: (tx: OwnScope, attempt: number) => Promise<T>,
  given: TransactionOptions,
  alone = false,
): Promise<T> {
  if (!channels.transaction.hasSubscribers) return runAttempts(ground, work, given, alone)
  // The options are not checked yet.
  const call = {
    dialect: ground.engine.dialect.name,
    isolation: given?.isolation,
    readOnly: given?.readOnly === true,
    attempts: 0,
  }
  return channels.transaction.trace(call, () => runAttempts(ground, work, given, alone, call))
}

async function runAttempts<T>(
  ground: StoreContext,
  work: (tx: OwnScope, attempt: number) => Promise<T>,
  given: TransactionOptions,
  alone: boolean,
  call?: { attempts: number },
): Promise<T> {
  if (typeof work !== 'function')
    throw new HoldfastError('CONFIG_INVALID', {
      subject: 'transaction',
      problems: ['the work must be a function'],
    })
  const { timeoutMs, retries, signal } = resolveTransactionOptions(given)
  throwIfAborted(signal)
  const timedOut = () =>
    new HoldfastError('TRANSACTION_TIMEOUT', { timeoutMs, waiting: ground.engine.waiting })
  const deadline = new Deadline(timeoutMs, timedOut, signal)
  let run = work
  try {
    for (let attempt = 1; ; attempt++) {
      if (call !== undefined) call.attempts = attempt
      try {
        return await runOnce(ground, run, attempt, given, alone, deadline)
      } catch (error) {
        if (
          attempt <= retries &&
          isHoldfastError(error, 'TRANSACTION_STATE') &&
          error.details.reason === NOT_BEGUN
        ) {
          run = (tx, number) => tx.query('select 1').then(() => work(tx, number))
          continue
        }
        if (attempt > retries || !mayRunAgain(error) || deadline.fired) throw error
        const { clock } = ground.store
        await clock.sleep(backoffMs(attempt, RETRY_BACKOFF, clock), deadline.signal)
      }
    }
  } finally {
    deadline.clear()
  }
}

async function runOnce<T>(
  ground: StoreContext,
  work: (tx: OwnScope, attempt: number) => Promise<T>,
  attempt: number,
  options: TransactionOptions,
  alone: boolean,
  deadline: Deadline,
): Promise<T> {
  const { witness = false } = options
  const transactionId = witness ? randomUUID() : undefined
  let last: Statement | undefined
  const { session, scope, result } = await openTransaction(
    ground,
    { mode: options, attempt, alone, deadline },
    run,
  )
  await commit()
  if (transactionId !== undefined) ground.witnessed()
  if (scope.hooks.length > 0) await runHooks(scope, result)
  return result

  async function run(tx: OwnScope, session: Session): Promise<T> {
    // The statement commits itself.
    if (alone) await failpoint('store.commit.before')
    const result = await work(tx, attempt)
    if (transactionId !== undefined) tx.beforeCommit(writeWitness, transactionId)
    last = await tx.flush()
    if (last === undefined || session.commitWith !== undefined) return result
    await tx.runLast(last)
    last = undefined
    return result
  }

  async function commit(): Promise<void> {
    let found: 'applied' | 'not-applied' | undefined
    try {
      if (!alone) await failpoint('store.commit.before')
      const sent = last && session.commitWith?.(last)
      try {
        if (sent !== undefined) await deadline.race(sent)
        else {
          const committing = session.commit()
          if (committing !== undefined) await deadline.race(committing)
        }
      } catch (error) {
        if (sent !== undefined && error === deadline.reason) found = await stopLast(sent)
        if (found !== 'applied') throw error
      }
      await failpoint('store.commit.after')
    } catch (error) {
      const refused = isHoldfastError(error) && error.outcome === 'not-applied' && error !== deadline.reason
      const lost = isHoldfastError(error) && error.code === 'STORE_UNAVAILABLE'
      const answered = refused || found === 'not-applied'
      session.release(!answered || lost)
      if (answered) throw error
      const atMs = ground.store.clock.now()
      throw new HoldfastError(
        'COMMIT_UNKNOWN',
        { transactionId: transactionId ?? randomUUID(), witnessed: witness, atMs },
        { cause: error },
      )
    }
    session.release(false)
  }

  /**
   * The deadline fired while the last statement was under way with COMMIT behind it, and it may wait for a lock: it is
   * stopped, and its answer waited for. Undefined when none comes.
   */
  async function stopLast(sent: Promise<StatementResult>): Promise<'applied' | 'not-applied' | undefined> {
    const ended = sent.then(
      () => 'applied' as const,
      (error) => ((error as HoldfastError).outcome === 'not-applied' ? ('not-applied' as const) : undefined),
    )
    const asked = Promise.resolve(session.cancel()).then(() => ended)
    return awaitReply(UNDO_WAIT_MS, asked).catch(() => undefined)
  }
}

/** What failed after COMMIT was sent must not run again, whatever caused it. */
function mayRunAgain(error: unknown): boolean {
  const outcome = (error as Partial<HoldfastError> | undefined)?.outcome
  return outcome !== 'applied' && outcome !== 'unknown' && isRetriable(error)
}
