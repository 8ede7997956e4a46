/**
 * Runs several jobs of one kind with one call and one transaction.
 *
 * The runner claims one job as usual, the *leader*. Its transaction first marks further due jobs as completed, its *followers*,
 * and then calls the function with all inputs. A follower is never claimed and has no journal, so its row is written once. That
 * row's lock takes the place of a lease: only one transaction can complete it, a cancellation waits for it, and a rollback or a
 * crash leaves it queued.
 *
 * A claim costs as much as dozens of followers. So while the batches are full, the leader goes on for a moment with batches of
 * followers alone.
 *
 * Invariants:
 * - A failure counts only against a job that ran alone. After a failed batch, each follower is claimed as usual.
 * - Only the first attempt of a job's first claim takes followers, so retries and suspects of a crash run alone.
 * - A process begins with small batches, so that a follower that crashes it soon becomes a leader.
 * - The leader's transaction is its point of no return, so `cancel` returns true only if its input never commits.
 */
import { decodeResult } from '../../core/validation/codec.ts'
import { runApplicationCode } from '../../primitives/callback/run-application-code.ts'
import { setCause } from '../../primitives/idempotency/cause.ts'
import { applicationTx, checkHasRun } from '../../store/orm/application-tx.ts'
import type { BegunTransaction, Transaction, TransactionOptions } from '../../store/store.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'
import { type RunningStep, runningStep } from '../attempts/single-attempt.ts'
import type { BatchJobContext, JobContext, JobWork } from '../definition/job-context.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { BATCH_TRANSACTION, INPUT_CHECK } from '../rows/rows.ts'
import { convertInput } from '../start/input-schema.ts'
import { completeFollowers, type Follower, START_OF_LANE, separateFollowers } from './followers.ts'

export interface BatchKind {
  readonly work: (tx: unknown, inputs: readonly unknown[], context: BatchJobContext) => unknown
  readonly maxBatchSize: number
  readonly options: Pick<TransactionOptions, 'isolation'> & { readonly timeoutMs: number }
}

/** The inputs of a batch are at most this large together. A job that exceeds its share only runs as a leader. */
const BATCH_BYTES_MAX = 16 * 2 ** 20

/** How long a leader begins further batches. Its own result, and jobs with a higher priority, wait that long. */
const LEAD_MS = 250

/** Returns the function of the leader. */
export function inBatches(kind: BatchKind): JobWork['work'] {
  const pace = { size: 1 }
  return (input, context) => new Lead(kind, pace, context).run(input)
}

class Lead {
  readonly #kind: BatchKind
  /** The size of this process's next batch. */
  readonly #pace: { size: number }
  readonly #context: JobContext<unknown>
  readonly #running = runningStep.get() as RunningStep
  readonly #run = this.#running.run as WorkRun
  #from = START_OF_LANE
  /** The followers of the latest transaction. */
  #followers: readonly Follower[] = []

  constructor(kind: BatchKind, pace: { size: number }, context: JobContext<unknown>) {
    this.#kind = kind
    this.#pace = pace
    this.#context = context
  }

  async run(input: unknown): Promise<void> {
    const { env, row, activity } = this.#run
    const untilMs = env.store.clock.monotonic() + LEAD_MS
    // On Citus, a job may first have to wait until the commit of its start is visible on all nodes.
    const mayLead = this.#context.attempt === 1 && env.guard.epoch === 1n && !env.store.schemaCheck.hasCitus
    if (!mayLead) return this.#commitOwn(input, 0)

    let wanted = this.#pace.size - 1
    if (!(await this.#succeeds(this.#commitOwn(input, wanted))))
      return this.#commitOwn(decodeResult(row.input), 0)
    while (
      this.#followers.length === wanted &&
      !activity.isYielding &&
      env.store.clock.monotonic() < untilMs
    ) {
      wanted = this.#pace.size
      // The leader's own work has committed, so nothing that happens now may fail it.
      if (!(await this.#succeeds(this.#commitFollowers(wanted)).catch(() => false))) return
    }
  }

  /** Returns false if a batch with followers has failed, and sends those on their own way. Rethrows any other error. */
  async #succeeds(committing: Promise<void>): Promise<boolean> {
    const { env, logFields } = this.#run
    const [pace, running] = [this.#pace, this.#running]
    try {
      await committing
    } catch (error) {
      if (this.#followers.length === 0 || running.signal.aborted) throw error
      pace.size = Math.ceil(pace.size / 2)
      running.refusal = running.misuse = undefined // the job that has caused it gets it again
      env.log.debug('a batch failed; running its jobs one by one', { ...logFields, error })
      await separateFollowers(env.store, this.#followers)
      return false
    }
    this.#from = this.#followers.at(-1) ?? this.#from
    pace.size = Math.min(this.#kind.maxBatchSize, Math.max(pace.size, 4 * (this.#followers.length + 1)))
    return true
  }

  #commitOwn(input: unknown, count: number): Promise<void> {
    this.#followers = []
    const work = () => this.#call(enclosingScopes().at(-1) as Transaction as BegunTransaction, [input], count)
    return this.#context.transaction(BATCH_TRANSACTION, work, this.#kind.options)
  }

  #commitFollowers(count: number): Promise<void> {
    const { env, row } = this.#run
    const { signal } = this.#running
    const { options } = this.#kind
    this.#followers = []
    const turns = env.transactions.turnsOf(row.name, [env.store])
    return runApplicationCode({ turns, signal, timeoutMs: options.timeoutMs }, (supervisor) =>
      env.store.transaction((tx) => supervisor.call([tx], () => this.#call(tx, [], count)), {
        ...options,
        ...supervisor.limits,
        signal,
      }),
    )
  }

  async #call(tx: BegunTransaction, own: readonly unknown[], count: number): Promise<void> {
    const { env, row } = this.#run
    const maxInputBytes = Math.floor(BATCH_BYTES_MAX / this.#kind.maxBatchSize)
    const wanted = { leader: row, count, from: this.#from, maxInputBytes, nowMs: Math.floor(env.nowMs()) }
    const followers = count > 0 ? await completeFollowers(tx, wanted) : []
    this.#followers = followers
    if (own.length + followers.length === 0) return
    if (followers.length > 0) tx.afterCommit(() => env.onBatch(followers))
    setCause(tx, () => [...own.map(() => row), ...followers].map(({ id, incarnation }) => [id, incarnation]))
    const inputs = [...own]
    for (const follower of followers) {
      const input = this.#checked(follower)
      inputs.push(decodeResult(input instanceof Promise ? await input : input))
    }
    checkHasRun(
      await this.#kind.work(applicationTx(tx), inputs, { attempt: this.#context.attempt, signal: tx.signal }),
    )
  }

  /** If the schema rejects one input, the batch fails, and that job then waits for other code as usual. */
  #checked({ input, inputCheck }: Follower): ReturnType<typeof convertInput> {
    const { name, options } = this.#run.env.definition
    if (options.schema === undefined || inputCheck !== INPUT_CHECK.applies) return input
    return convertInput(`input of job "${name}"`, options.schema, input)
  }
}
