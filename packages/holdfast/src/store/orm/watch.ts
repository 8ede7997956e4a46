import { deferred } from '../../core/time/deferred.ts'
import { controlOf } from '../sql/control.ts'
import type { DialectName } from '../sql/dialect.ts'
import { PIPELINED_CONTROL } from '../sql/pipelined-control.ts'
import { CommitGate, transactionEndedError } from './gate.ts'

// biome-ignore lint/suspicious/noExplicitAny: Holdfast imports no library, and reads fields that their types do not declare
export type Foreign = any

interface WatchedMethod {
  readonly gate: CommitGate
  /** Calls the original method, bypassing the `CommitGate`. */
  readonly direct: (...given: unknown[]) => Foreign
}

const watched = new WeakMap<object, WatchedMethod & { readonly wrapper: unknown }>()

/**
 * Wraps `target[method]` so that a `CommitGate` can see and delay its statements. The method must return a
 * promise or take a callback as its last argument. The argument at index `at` is the SQL text, or an object
 * with `text` or `sql`.
 */
export function watch(
  target: Foreign,
  method: string,
  dialect: DialectName,
  { at = 0, shared }: { at?: number; shared?: CommitGate | undefined } = {},
): WatchedMethod {
  const known = watched.get(target)
  if (known !== undefined && known.wrapper === target[method]) return known
  const gate = shared ?? known?.gate ?? new CommitGate()
  // The application has replaced our wrapper, so we might have missed a BEGIN or COMMIT.
  if (known !== undefined) gate.observe('lose-track')
  const own = Object.hasOwn(target, method) ? target[method] : undefined
  // Look up the method on every call, because a tracing library might patch the prototype later.
  const direct = (...given: unknown[]) => (own ?? Object.getPrototypeOf(target)[method]).apply(target, given)

  function sendAndFollow(given: Foreign[]): unknown {
    const { lateUndo } = gate
    // SQLite continues a transaction after a failed statement.
    if (dialect !== 'postgres' || !lateUndo?.isWatching()) return direct(...given)
    const callback = given.at(-1)
    if (typeof callback !== 'function') {
      const sent = direct(...given)
      lateUndo.follow(sent)
      return sent
    }
    const answered = deferred<void>()
    const sent = direct(...given.slice(0, -1), (error: unknown, result: unknown) => {
      if (error) answered.reject(error)
      else answered.resolve()
      callback(error, result)
    })
    lateUndo.follow(answered.promise)
    return sent
  }

  function wrapper(...given: Foreign[]): unknown {
    if (watched.get(target)?.wrapper !== wrapper) return direct(...given)
    const statement = given[at]
    const text = statement?.text ?? statement?.sql ?? statement
    if (gate.isRefusedByBranch(text)) return refuseStatement(statement, given.at(-1))
    if (typeof statement?.submit === 'function') {
      if (statement[PIPELINED_CONTROL] !== undefined) gate.observe('lose-track')
      return direct(...given)
    }
    const control = controlOf(text, dialect)
    if (gate.tryPass(control)) return sendAndFollow(given)
    const callback = typeof given.at(-1) === 'function' ? given.pop() : undefined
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
        send(given.with(at, statement.sql === undefined ? 'rollback' : { ...statement, sql: 'rollback' })),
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
  target[method] = wrapper
  return made
}

/** Reports that the transaction has ended, in the form that the caller of a driver's `query` expects. */
export function refuseStatement(statement: Foreign, lastArgument: unknown): unknown {
  if (typeof statement?.submit === 'function') throw transactionEndedError()
  const callback = typeof lastArgument === 'function' ? lastArgument : statement?.callback
  if (callback === undefined) return Promise.reject(transactionEndedError())
  return queueMicrotask(() => callback(transactionEndedError()))
}
