/**
 * The context of one attempt of a job or of its `onFailure`, with its named transactions.
 *
 * A job's code need not be deterministic, so a transaction is identified by its name, and never by its order. Its row is
 * below that of the attempt's call, as in `0/save invoice`. Replays do not load these rows, so a job can have any number.
 *
 * Invariants:
 * - An attempt uses a name for one transaction only. A second use would get the stored result, and silently skip its writes.
 * - An attempt ends after its transactions. Otherwise the job could complete, and its end would refuse their commits.
 */

import { setImmediate as nextTurn } from 'node:timers/promises'
import * as v from 'valibot'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { checkArguments, isFunction, isName } from '../../../core/validation/arguments.ts'
import { decodeResult } from '../../../core/validation/codec.ts'
import { durationMs, type EntriesOf, resolveOptions } from '../../../core/validation/option-schemas.ts'
import { runApplicationCode } from '../../../primitives/callback/run-application-code.ts'
import { applicationTx, refuseNesting } from '../../../store/orm/application-tx.ts'
import { isolation } from '../../../store/transaction/transaction-options.ts'
import type { AttemptContext } from '../attempts/single-attempt.ts'
import type { JobContext, JobTransactionOptions } from '../job-context.ts'
import { type CallRow, markerRow, STAGE } from '../journal/rows.ts'
import { encodeSagaResult } from '../journal/value.ts'
import { commitWithRow } from './commit-with-row.ts'
import type { SagaRun } from './saga-run.ts'

const NAME_MAX = 400

const Options = v.object({
  isolation: v.optional(isolation),
  timeoutMs: v.optional(durationMs(), 60_000),
} satisfies EntriesOf<JobTransactionOptions>)

/** Calls `work` with its context, and waits for the transactions that it has left open. `call` is the row of the attempt. */
export async function runJobAttempt(
  run: SagaRun,
  call: CallRow,
  attempt: AttemptContext,
  work: (context: JobContext<unknown>) => unknown,
): Promise<unknown> {
  const transactions = new JobTransactions(run, call, attempt)
  let result: unknown
  try {
    result = await work({
      id: run.id,
      get idempotencyKey() {
        return attempt.idempotencyKey
      },
      attempt: attempt.attempt,
      startedAt: new Date(run.row.startedAtMs),
      get signal() {
        return attempt.signal
      },
      transaction: (name, inner, options) => transactions.begin(name, inner, options) as Promise<never>,
    })
  } catch (error) {
    await transactions.close()?.catch(() => {})
    throw error
  }
  await transactions.close()
  if (transactions.misuse !== undefined) throw transactions.misuse
  return result
}

class JobTransactions {
  readonly #run: SagaRun
  readonly #call: CallRow
  readonly #attempt: AttemptContext
  /** The names of the transactions that are open or have committed. */
  readonly #names = new Set<string>()
  readonly #open = new Set<Promise<unknown>>()
  #isClosed = false
  /** The error for a repeated name. It fails the attempt even if the job has caught it, because writes were skipped. */
  misuse: Error | undefined

  constructor(run: SagaRun, call: CallRow, attempt: AttemptContext) {
    this.#run = run
    this.#call = call
    this.#attempt = attempt
  }

  begin(name: string, work: (tx: unknown) => unknown, options: unknown): Promise<unknown> {
    // The caller gets the last promise of the chain, so that Node reports a failure that nobody handles.
    const ended: Promise<unknown> = this.#commit(name, work, options).finally(() => this.#open.delete(ended))
    this.#open.add(ended)
    return ended
  }

  /** Refuses further transactions once the open ones have ended. Rejects if one of those has failed. */
  close(): Promise<void> | undefined {
    this.#isClosed = this.#open.size === 0
    return this.#isClosed ? undefined : this.#awaitOpen()
  }

  async #awaitOpen(): Promise<void> {
    const outcomes = await Promise.allSettled(this.#open)
    await nextTurn() // the code that awaits them may begin its next transaction
    await this.close()
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  }

  async #commit(name: string, work: (tx: unknown) => unknown, given: unknown): Promise<unknown> {
    const subject = `transaction of job "${this.#run.row.name}"`
    checkArguments(subject, isName('the name', name, NAME_MAX), isFunction('the work', work))
    const options = resolveOptions(subject, Options, given)
    refuseNesting(subject, this.#run.env.store)
    checkArguments(
      subject,
      !this.#isClosed || `the attempt has ended before "${name}" began; await each transaction`,
    )
    if (this.#names.has(name)) {
      const problem =
        `this attempt has already used the name "${name}", and a name commits only once per job; ` +
        `give each transaction its own name, such as "mail 17"`
      this.misuse = new HoldfastError('CONFIG_INVALID', { subject, problems: [problem] })
      throw this.misuse
    }
    this.#attempt.signal.throwIfAborted()
    this.#names.add(name)
    try {
      return decodeResult((await this.#write(name, work, options)).result)
    } catch (error) {
      this.#names.delete(name)
      throw error
    }
  }

  #write(
    name: string,
    work: (tx: unknown) => unknown,
    options: v.InferOutput<typeof Options>,
  ): Promise<CallRow> {
    const run = this.#run
    const { env } = run
    const { signal, attempt } = this.#attempt
    const row: CallRow = {
      ...markerRow('job-transaction', null, this.#call.beginOrder, env.nowMs()),
      position: `${this.#call.position}/${name}`,
      step: name,
    }
    const turns = env.transactions.turnsOf(run.row.name, [env.store])
    return runApplicationCode({ turns, signal, timeoutMs: options.timeoutMs }, (supervisor) => {
      const recorded = {
        position: row.position,
        stage: STAGE.settled,
        mayExist: attempt > 1 || env.guard.epoch > 1n,
        options: { ...options, ...supervisor.limits, signal },
      }
      return commitWithRow(run, recorded, async (tx) => {
        const value = await supervisor.call([tx], () => work(applicationTx(tx)))
        const result = encodeSagaResult(`result of transaction "${name}"`, value)
        return { ...row, result, settledAtMs: env.nowMs() }
      })
    })
  }
}
