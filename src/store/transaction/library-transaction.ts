/**
 * Lets locks take part in a transaction that the application opens with its database library, as in
 * `db.transaction(callback)`. Holdfast sends neither its BEGIN nor its COMMIT, so it works around the callback, or
 * delays the COMMIT if there is no callback.
 */
import { AsyncVariable } from '../../core/diagnostics/async-variable.ts'
import { sharedByCopies } from '../engine/shared-by-copies.ts'
import type { LibraryGuard, LibraryTransaction } from './guard.ts'
import { guardSources } from './guards.ts'

type Callback = (this: unknown, ...given: unknown[]) => unknown

const enclosing = sharedByCopies(
  'libraryTransactions',
  () => new AsyncVariable<readonly LibraryTransaction[]>(),
)

/** Returns the application's transactions whose callbacks have led to this call, outermost first. */
export function enclosingLibraryTransactions(): LibraryTransaction[] {
  return enclosing.get()?.filter(({ hasEnded }) => !hasEnded) ?? []
}

/**
 * `open` must run its argument in a transaction that may write, and settle after that has ended. `onGuarded` is for
 * a library whose transactions can commit before or after the callback ends. It must call `check` before the COMMIT.
 * @public The adapters call it.
 */
export function runLibraryTransaction(
  open: (callback: Callback) => unknown,
  work: Callback,
  txOf = (first: unknown) => first,
  onGuarded?: (tx: object, check: () => Promise<void>) => void,
): unknown {
  const outer = enclosingLibraryTransactions()
  const guards = libraryGuards()
  /** A driver for SQLite returns a function, which opens a transaction whenever and wherever it is called. */
  let isReusable = false
  const atEnd: (() => Promise<void>)[] = []
  const end = () => (atEnd.length > 0 ? Promise.all(atEnd.splice(0).map((run) => run())) : undefined)

  function callback(this: unknown, ...given: unknown[]): unknown {
    const own: LibraryTransaction = { tx: Object(txOf(given[0])), hasEnded: false, checks: [], atEnd }
    for (const guard of isReusable ? libraryGuards() : guards) guard.begin(own)
    if (own.checks.length > 0) onGuarded?.(own.tx, () => runChecks(own))
    return finish(own, () => enclosing.run([...outer, own], () => work.apply(this, given)))
  }

  let prepared: Promise<void> | undefined
  for (const guard of guards) prepared = prepared?.then(() => guard.prepare()) ?? guard.prepare()
  const ended = prepared?.then(() => open(callback)) ?? open(callback)
  isReusable = typeof ended === 'function'
  if (isNative(ended)) return ended.finally(end)
  if (isThenable(ended)) ended.then(end, end)
  return ended
}

/**
 * Returns a function that guards a transaction without a callback once it is open, and that resolves when it may read.
 * Returns undefined if the caller has no guards.
 */
export function guardOfManualTransaction(): ((tx: object) => Promise<unknown>) | undefined {
  const guards = libraryGuards()
  return guards.length === 0 ? undefined : (tx) => Promise.all(guards.map((guard) => guard.follow(tx)))
}

/** Runs each check only once. A later call waits for the same result, so that no second COMMIT overtakes the checks. */
export async function runChecks({ checks }: LibraryTransaction): Promise<void> {
  const pending = checks.splice(0)
  if (pending.length === 0) return
  const checked = (async () => {
    for (const check of pending) await check()
  })()
  checks.push(() => checked)
  await checked
}

function libraryGuards(): LibraryGuard[] {
  return guardSources()?.flatMap((source) => source.guardLibrary() ?? []) ?? []
}

/** A callback that returns no promise is synchronous or commits by itself, so no check can follow it. */
function finish(own: LibraryTransaction, call: () => unknown): unknown {
  let returned: unknown
  try {
    returned = call()
    // The library would run a lazy query next, and postgres.js a list of them.
    if (own.checks.length > 0 && [returned].flat().some(isThenable))
      returned = Array.isArray(returned) ? Promise.all(returned) : Promise.resolve(returned)
  } finally {
    own.hasEnded = !isNative(returned)
  }
  if (!isNative(returned)) return returned
  return returned.then(
    async (result) => {
      own.hasEnded = true
      await runChecks(own)
      return result
    },
    (error: unknown) => {
      own.hasEnded = true
      throw error
    },
  )
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof Object(value).then === 'function'
}

/** A lazy query would start if it got a handler. */
function isNative(value: unknown): value is Promise<unknown> {
  return value instanceof Promise && value.constructor === Promise
}
