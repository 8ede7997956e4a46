/** The types of the handles of jobs and sagas. start/handle.ts implements both. */
import type { SchemaInput } from '../../core/validation/standard-schema.ts'
import type { HasStore } from '../../store/orm/call-in.ts'
import type { AnyTransaction } from '../../store/store.ts'
import type { WorkState } from '../rows/states.ts'
import type { SignalSchemas } from './message-options.ts'

interface HasProgress<Progress> {
  /**
   * Waits until the latest value that the job or saga has passed to `report` satisfies `until`, and returns it. A value
   * that is soon replaced can be missed, so let `until` accept the later stages too.
   * @throws the errors of `result` if the work ends or is stuck without such a value, or WORK_STATE if it completes
   * @example
   * ```ts
   * await checkout.get(`checkout-${order.id}`).progress({ until: (stage) => stage !== 'opening' })
   * ```
   */
  progress(options: {
    until(progress: Progress): boolean
    /** Aborts the wait. The work keeps running. Default: none. */
    readonly signal?: AbortSignal
  }): Promise<Progress>
  /**
   * Returns the latest value that the job or saga has passed to `report`, or undefined if there is none.
   * @throws WORK_NOT_FOUND if the work does not exist, or DATA_ERASED
   */
  progress(): Promise<Progress | undefined>
}

/** Refers to a job by its id, and works from any process. */
export interface JobHandle<Output = unknown, Tx = AnyTransaction, Progress = unknown>
  extends HasProgress<Progress> {
  /** The id of the job. */
  readonly id: string
  /**
   * Waits for the job to end, in whichever process it runs, and returns its result.
   * @throws WORK_FAILED if the job has failed. `details.error` is the error of its last attempt.
   * @throws WORK_CANCELLED if the job was cancelled or abandoned
   * @throws WORK_STUCK if the job needs an operator
   * @throws RESULT_DROPPED if the job has completed, but returned something other than data, such as an HTTP
   * response
   * @throws WORK_NOT_FOUND if the job does not exist or its start has not committed yet. A handle from `start` also
   *   throws it if a later job has taken the id
   * @throws STORE_UNAVAILABLE or TRANSACTION_TIMEOUT after 30 s without a response from the database. The job
   *   continues, and `result` can be called again.
   * @example
   * ```ts
   * await sendReceipt.get(`receipt-${order.id}`).result({ signal: AbortSignal.timeout(5_000) })
   * ```
   */
  result(options?: {
    /** Aborts the wait. The job keeps running. Default: none. */
    readonly signal?: AbortSignal
  }): Promise<Output>
  /**
   * Returns the current state, without waiting for the job. Lists and the command line show the same state.
   * With `tx`, it reads in that transaction, and so sees its writes.
   * @throws WORK_NOT_FOUND if the job does not exist
   * @example
   * ```ts
   * const isSent = (await sendReceipt.get(`receipt-${order.id}`).state()) === 'completed'
   * ```
   */
  state(tx?: Tx | HasStore): Promise<WorkState>
  /**
   * Cancels the job. Returns false, and does nothing, if it has already ended. If its `onFailure` has begun,
   * the call returns true, but the job still ends as `failed`.
   *
   * A job that no worker has claimed ends at once, and its id is free again. So `cancel` and `start` in one
   * transaction reschedule a job. If an attempt is running, its `signal` aborts, and no further attempt
   * begins. The function of a prefetched job may still be called, but none of its transactions commits.
   * The job's earlier effects stay, and `onFailure` does not run.
   *
   * Without `tx`, the request commits in its own transaction. With `tx`, it takes effect when `tx` commits.
   * If `tx` commits after the result true, the job does not complete.
   * @throws WORK_NOT_FOUND if the job does not exist
   * @example
   * ```ts
   * await sendReceipt.get(`receipt-${order.id}`).cancel()
   * ```
   */
  cancel(...given: [] | [tx: Tx | HasStore]): Promise<boolean>
}

/** Refers to a saga by its id, and works from any process. */
export interface SagaHandle<
  Output = unknown,
  Tx = AnyTransaction,
  Signals extends SignalSchemas = SignalSchemas,
  Progress = unknown,
> extends HasProgress<Progress> {
  readonly id: string
  /**
   * Waits for the saga to end, in whichever process it runs, and returns its output.
   * @throws WORK_FAILED after an error or a timeout, and WORK_CANCELLED after a cancellation. The saga has compensated.
   * @throws WORK_STUCK if the saga needs an operator
   * @throws WORK_NOT_FOUND if the saga does not exist or its start has not committed yet. A handle from `start` also
   *   throws it if a later saga has taken the id
   * @throws STORE_UNAVAILABLE or TRANSACTION_TIMEOUT after 30 s without a response from the database. The saga
   *   continues, and `result` can be called again.
   * @example
   * ```ts
   * const receipt = await checkout.get(`checkout-${order.id}`).result({ signal: AbortSignal.timeout(5_000) })
   * ```
   */
  result(options?: {
    /** Aborts the wait. The saga keeps running. Default: none. */
    readonly signal?: AbortSignal
  }): Promise<Output>
  /**
   * Returns the current state, without waiting for the saga. Lists and the command line show the same state.
   * With `tx`, it reads in that transaction, and so sees its writes.
   * @throws WORK_NOT_FOUND if the saga does not exist
   * @example
   * ```ts
   * const isStuck = (await checkout.get(`checkout-${order.id}`).state()) === 'stuck'
   * ```
   */
  state(tx?: Tx | HasStore): Promise<WorkState>
  /**
   * Makes the saga stop and compensate. Returns false, and does nothing, if the saga has ended or reached its point of
   * no return: it has begun its pivot or a confirmation. If it returns true, the saga neither begins its pivot nor
   * completes. Unless it has the option `compensate`, a saga that has not begun ends at once, and its id is free:
   * `cancel` and `start` in one transaction reschedule it.
   *
   * Without `tx`, the request commits in its own transaction. With `tx`, it takes effect when `tx` commits,
   * and the result still holds then, so the transaction can act on it. Only the first such cancellation returns true.
   * @throws WORK_NOT_FOUND if the saga does not exist
   * @example
   * ```ts
   * await checkout.get(`checkout-${order.id}`).cancel()
   * ```
   */
  cancel(...given: [] | [tx: Tx | HasStore]): Promise<boolean>
  /**
   * Sends a signal, which is stored until the saga calls `s.receive(name)`. Signals with the same name and
   * `id` are delivered only once. To send it only if your transaction commits, pass `tx` first.
   *
   * Returns false, and stores nothing, if the saga can no longer receive it: it has finished, is
   * compensating, was cancelled or has timed out. Even if it returns true, the saga's code can still end
   * without receiving it, which logs a warning.
   * @throws WORK_NOT_FOUND if the saga does not exist
   * @throws PAYLOAD_INVALID or CONFIG_INVALID before anything is written, if the payload cannot be stored or
   * the name is invalid, or if they do not fit the saga's option `signals`
   * @throws COMMIT_UNKNOWN if the reply to COMMIT is lost. Send the signal again with the same `id`.
   * @example
   * ```ts
   * await checkout.get(`checkout-${order.id}`).signal('approved', { by: 'ada' })
   * ```
   */
  signal<Name extends keyof Signals & string>(
    name: Name,
    ...rest: PayloadArguments<SchemaInput<Signals[Name]>>
  ): Promise<boolean>
  signal<Name extends keyof Signals & string>(
    tx: Tx | HasStore,
    name: Name,
    ...rest: PayloadArguments<SchemaInput<Signals[Name]>>
  ): Promise<boolean>
}

type PayloadArguments<Payload> = undefined extends Payload
  ? [payload?: Payload, options?: SignalOptions]
  : [payload: Payload, options?: SignalOptions]

export type SignalArguments = [name: string, payload?: unknown, options?: SignalOptions]

export interface SignalOptions {
  /**
   * Identifies duplicates of the signal. A job or a step that passes no `tx` must set it. Default: each call sends a new
   * signal.
   */
  readonly id?: string
}

/** The result of a start: a handle that also reports whether a new job or saga was created. */
export type StartedHandle<Handle> = Handle & {
  /**
   * False if the start has created nothing, because its `id`, its `uniqueKey` or its debounce key was already
   * in use.
   */
  readonly isNew: boolean
}
