import { HoldfastError } from '../../core/errors/errors.ts'
import { deferred } from '../../core/time/deferred.ts'
import { VERSION } from '../../core/version.ts'
import { type DriverCallback, fieldsOf, isStream, textOf } from '../engine/driver-statement.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import { controlOf } from '../sql/control.ts'
import type { DialectName } from '../sql/dialect.ts'
import { PIPELINED_CONTROL } from '../sql/pipelined-control.ts'
import { CommitGate, transactionEndedError } from './gate.ts'
import { type Method, originalOf } from './members.ts'

interface WatchedMethod {
  readonly gate: CommitGate
  /** Calls the original method, bypassing the `CommitGate`. */
  readonly direct: Method
}

const watched = sharedByCopies(
  'methods',
  () => new WeakMap<object, WatchedMethod & { readonly wrapper: Method }>(),
)
/** Under this key, each wrapper stores the version of Holdfast that created it. All versions use the same key. */
const CREATED_BY = Symbol.for('holdfast.guards.protocol')

/**
 * Wraps `target[method]` so that a `CommitGate` can see and delay its statements. The method must return a
 * promise or take a callback as its last argument. The argument at index `at` is the SQL text, or an object
 * with `text` or `sql`.
 */
export function watch<Name extends string>(
  target: Record<Name, unknown>,
  method: Name,
  dialect: DialectName,
  { at = 0, shared }: { at?: number; shared?: CommitGate | undefined } = {},
): WatchedMethod {
  const known = watched.get(target)
  if (known !== undefined && known.wrapper === target[method]) return known
  // Two versions of Holdfast would keep wrapping each other's wrappers.
  if ((Object(target[method])[CREATED_BY] ?? VERSION) !== VERSION)
    throw new HoldfastError('UNSUPPORTED', {
      reason:
        'another version of Holdfast guards this connection; install one version, or give each its own pool',
    })
  const gate = shared ?? known?.gate ?? new CommitGate()
  // The application has replaced our wrapper, so we might have missed a BEGIN or COMMIT.
  if (known !== undefined) gate.observe('lose-track')
  const original = originalOf(target, method)
  const direct: Method = (...given) => original(target, given)

  function sendAndFollow(given: unknown[]): unknown {
    const { lateUndo, onFailure } = gate
    if (lateUndo === undefined && onFailure === undefined) return direct(...given)
    const rethrow = (error: unknown): never => {
      onFailure?.(error)
      throw error
    }
    // Unlike PostgreSQL, SQLite can still commit after a statement has failed.
    const follow = (sent: unknown) => dialect === 'postgres' && lateUndo?.follow(sent)
    const callback = given.at(-1)
    if (typeof callback !== 'function') {
      try {
        const sent = direct(...given)
        // A handler would start a lazy promise. The caller gets the chained promise, because a stack trace ends
        // at a promise with two handlers.
        const reported = sent instanceof Promise && sent.constructor === Promise ? sent.catch(rethrow) : sent
        follow(reported)
        return reported
      } catch (error) {
        return rethrow(error) // a driver may also throw synchronously
      }
    }
    const answered = deferred<void>()
    const sent = direct(...given.slice(0, -1), (error: unknown, result: unknown) => {
      if (error) answered.reject(error)
      else answered.resolve()
      callback(error, result)
    })
    answered.promise.catch((error) => onFailure?.(error))
    follow(answered.promise)
    return sent
  }

  function wrapper(...given: unknown[]): unknown {
    if (watched.get(target)?.wrapper !== wrapper) return direct(...given)
    const statement = given[at]
    const text = textOf(statement)
    if (gate.isRefusedByBranch(text)) return refuseStatement(statement, given.at(-1))
    if (isStream(statement)) {
      if (fieldsOf(statement)[PIPELINED_CONTROL] !== undefined) gate.observe('lose-track')
      return direct(...given)
    }
    const control = controlOf(text, dialect)
    if (gate.tryPass(control)) return sendAndFollow(given)
    const callback = typeof given.at(-1) === 'function' ? (given.pop() as DriverCallback) : undefined
    const send = async (values: unknown[]): Promise<unknown> => {
      if (callback === undefined) return sendAndFollow(values)
      return new Promise((resolve, reject) => {
        sendAndFollow([
          ...values,
          (error: unknown, result: unknown) => (error ? reject(error) : resolve(result)),
        ])
      })
    }
    const passed = gate.pass(
      control,
      () => send(given),
      () =>
        send(
          given.with(
            at,
            fieldsOf(statement).sql === undefined ? 'rollback' : { ...fieldsOf(statement), sql: 'rollback' },
          ),
        ),
    )
    if (callback === undefined) return passed
    passed.then(
      (result) => callback(null, result),
      (error) => callback(error),
    )
    return undefined
  }

  const made = { gate, direct, wrapper }
  watched.set(target, made)
  target[method] = Object.assign(wrapper, { [CREATED_BY]: VERSION })
  return made
}

/** Reports that the transaction has ended, in the form that the caller of a driver's `query` expects. */
export function refuseStatement(statement: unknown, lastArgument: unknown): unknown {
  if (isStream(statement)) throw transactionEndedError()
  const callback = typeof lastArgument === 'function' ? lastArgument : fieldsOf(statement).callback
  if (callback === undefined) return Promise.reject(transactionEndedError())
  return queueMicrotask(() => callback(transactionEndedError()))
}
