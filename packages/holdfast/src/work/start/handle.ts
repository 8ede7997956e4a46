import * as v from 'valibot'
import { parseError } from '../../core/error-record.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { throwIfAborted } from '../../core/time/abort.ts'
import { checkArguments, isName } from '../../core/validation/arguments.ts'
import { abortSignal, resolveOptions, storedName } from '../../core/validation/option-schemas.ts'
import type { SchemaInput } from '../../core/validation/standard-schema.ts'
import { callIn, checkAlone, type HasStore, isHoldfast, splitTx } from '../../store/orm/call-in.ts'
import { sql } from '../../store/sql/sql.ts'
import type { AnyTransaction, Store, Transaction } from '../../store/store.ts'
import { reportToAttempt } from '../attempts/application-function.ts'
import type { SignalSchemas } from '../definition/definition.ts'
import { currentState } from '../rows/current-state.ts'
import { decodeOutput } from '../rows/job-result.ts'
import { ABANDONED, ERASED_REASON, NEVER_BEGUN, type SagaEnd } from '../rows/rows.ts'
import { cancelIfPossible, insertIfReceivable, isSaga } from '../rows/signals.ts'
import type { SagaState } from '../rows/states.ts'
import { encodeSagaValue } from '../rows/value.ts'
import { checkSignal } from './declared-signals.ts'
import { awaitResult } from './results.ts'

export interface SagaHandle<
  Output = unknown,
  Tx = AnyTransaction,
  Signals extends SignalSchemas = SignalSchemas,
> {
  readonly id: string
  /**
   * Waits for the saga to end, in whichever process it runs, and returns its output.
   * @throws SAGA_FAILED after an error or a time-out, and SAGA_CANCELLED after a cancellation. The saga has compensated.
   * @throws SAGA_STUCK if the saga needs an operator
   * @throws RESULT_DROPPED if a job has completed, but returned something other than data, such as an HTTP response
   * @throws SAGA_NOT_FOUND if the saga does not exist or its start has not committed yet
   * @throws STORE_UNAVAILABLE or TRANSACTION_TIMEOUT after 30 s without an answer from the database. The saga
   * continues, and `result` can be called again.
   * @example
   * ```ts
   * const receipt = await checkout.get(`checkout-${order.id}`).result({ signal: AbortSignal.timeout(5_000) })
   * ```
   */
  result(options?: {
    /** Ends the wait, but not the saga. Default: none. */
    readonly signal?: AbortSignal
  }): Promise<Output>
  /**
   * Returns the current state, without waiting for the saga. Lists and the command line show the same state.
   * @throws SAGA_NOT_FOUND if the saga does not exist
   * @example
   * ```ts
   * const isStuck = (await checkout.get(`checkout-${order.id}`).state()) === 'stuck'
   * ```
   */
  state(): Promise<SagaState>
  /**
   * Makes the saga stop and compensate. Returns false, and does nothing, if the saga has ended or reached its point
   * of no return: it has begun its pivot or a confirmation. After true, the saga neither begins its pivot nor completes.
   * A saga that has not begun ends at once, and its id is free: `cancel` and `start` in one transaction move it.
   *
   * Without `tx`, the request commits by itself. With `tx`, it counts from the commit. While `tx` is open, the saga can still pass that point, although
   * the call has returned true. So write "cancelled" to your own tables in a compensation, and not in `tx`.
   * @throws SAGA_NOT_FOUND if the saga does not exist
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
   * Returns false, and stores nothing, if the saga can no longer receive it: it has ended, compensates, was cancelled or has
   * passed its time limit. After true, the saga's code can still end without receiving it, which logs a warning.
   * @throws SAGA_NOT_FOUND if the saga does not exist
   * @throws PAYLOAD_INVALID or CONFIG_INVALID before anything is written, if the payload cannot be stored or the name is invalid,
   * or if they do not fit the saga's option `signals`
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

interface SignalOptions {
  /** Identifies duplicates of the signal. Default: each call sends a new signal. */
  readonly id?: string
}

/** The result of a start. */
export interface StartedHandle<
  Output = unknown,
  Tx = AnyTransaction,
  Signals extends SignalSchemas = SignalSchemas,
> extends SagaHandle<Output, Tx, Signals> {
  /** False if the start has created nothing, because a saga already has its `id`, its `uniqueKey` or its debounce key. */
  readonly isNew: boolean
}

const ResultOptions = v.object({ signal: v.optional(abortSignal) })
const SignalOptions = v.object({ id: v.optional(storedName(400)) })

/** With `of`, the handle reaches only a saga of that definition. `isStarted` means that a start has checked the name. */
export function sagaHandle<Output>(
  store: Store,
  id: string,
  of?: {
    readonly name: string
    readonly isJob?: boolean
    readonly isStarted: boolean
    readonly signals?: SignalSchemas | undefined
  },
): SagaHandle<Output> {
  const kind = of?.isJob ? 'job' : 'saga'
  const missing = { sagaId: id, isJob: of?.isJob }

  /** Runs a change in the `given` transaction, or in a new one if that is `hf`. Wakes local runners after the commit. */
  function change(
    subject: string,
    given: AnyTransaction,
    prepare: () => (tx: Transaction) => Promise<boolean>,
  ): Promise<boolean> {
    async function apply(tx: Transaction, work = prepare()): Promise<boolean> {
      const changed = await work(tx)
      if (
        !changed &&
        (await tx.query(sql`select 1 from ${store.table('saga')} where ${isSaga(id, of?.name)}`)).length === 0
      )
        throw new HoldfastError('SAGA_NOT_FOUND', missing)
      return changed
    }
    async function inNewTransaction(hf: HasStore): Promise<boolean> {
      const work = prepare()
      checkAlone(subject, store, hf)
      return reportToAttempt(
        store,
        store.transaction((tx) => apply(tx, work), { isolation: 'read-committed' }),
      )
    }
    return isHoldfast(given) ? inNewTransaction(given) : callIn(given, { subject, store }, apply)
  }

  return {
    id,
    async result(options = {}) {
      const { signal } = resolveOptions(`${kind}.result`, ResultOptions, options)
      throwIfAborted(signal)
      return outputOrThrow<Output>(
        id,
        await awaitResult(store, id, signal, of?.isStarted ? undefined : of?.name).catch((error: unknown) => {
          throw isHoldfastError(error, 'SAGA_NOT_FOUND')
            ? new HoldfastError('SAGA_NOT_FOUND', missing)
            : error
        }),
        of?.isJob,
      )
    },
    async state() {
      const [row] = await store.read<{ state: SagaState }>(
        sql`select ${currentState(store)} as state from ${store.table('saga')} as s where ${isSaga(id, of?.name)}`,
      )
      if (row === undefined) throw new HoldfastError('SAGA_NOT_FOUND', missing)
      return row.state
    },
    cancel(...given) {
      const [on, unexpected] = splitTx(store, given)
      return change(`${kind}.cancel`, on, () => {
        checkArguments(`${kind}.cancel`, unexpected === undefined || 'the only argument is tx')
        return (tx) => cancelIfPossible(tx, { id, name: of?.name, isExact: isHoldfast(on) })
      })
    },
    signal(...given: unknown[]) {
      const [on, name, payload, options] = splitTx<SignalArguments>(store, given)
      return change(`${kind}.signal`, on, () => {
        const { id: signalId } = resolveOptions(`${kind}.signal`, SignalOptions, options)
        checkArguments(
          `${kind}.signal`,
          isName('the name', name, 600),
          typeof name !== 'string' || !name.startsWith('/') || 'the name must not begin with "/"',
        )
        const text = encodeSagaValue(`signal "${name}"`, payload)
        const signal = {
          sagaId: id,
          sagaName: of?.name,
          name,
          payload: text,
          ...(signalId !== undefined && { id: signalId }),
        }
        return async (tx) => {
          await checkSignal('saga.signal', of?.signals, name, payload)
          return insertIfReceivable(tx, signal)
        }
      })
    },
  }
}

function outputOrThrow<Output>(id: string, { state, output, reason }: SagaEnd, isJob = false): Output {
  const subject = { sagaId: id, ...(isJob && { isJob }) }
  if (reason === ERASED_REASON)
    throw new HoldfastError('DATA_ERASED', { subject: `${isJob ? 'job' : 'saga'} "${id}"` })
  if (state === 'completed') return decodeOutput(id, output) as Output
  const error = parseError(reason ?? '')
  if (state === 'cancelled') {
    // Nothing compensates a job that has begun.
    const outcome =
      error.name === ABANDONED || (isJob && error.name !== NEVER_BEGUN) ? 'unknown' : 'not-applied'
    throw new HoldfastError('SAGA_CANCELLED', { ...subject, reason: error.message }, { outcome })
  }
  if (state === 'stuck')
    throw new HoldfastError('SAGA_STUCK', {
      ...subject,
      reason: error.during === undefined ? error.message : error.headline,
    })
  if (isJob) throw new HoldfastError('SAGA_FAILED', { ...subject, error }, { outcome: 'unknown' })
  throw new HoldfastError('SAGA_FAILED', { ...subject, error })
}
