/**
 * Lets locks take part in a transaction that the application opens with its database library. Holdfast sends neither its BEGIN
 * nor its COMMIT. If it has a callback, as in `db.transaction(callback)`, Holdfast works around that. Otherwise it is
 * *manual*, and marks the rest of the function that has begun it.
 *
 * integrations/libraries/fences/connection-fence.ts sees the statements of both kinds.
 */
import { AsyncVariable } from '../../../core/diagnostics/async-variable.ts'
import { sharedByCopies } from '../../engine/shared-by-copies.ts'
import type { LibraryGuard, LibraryTransaction } from '../guard.ts'
import { guardSources, keepingLocks } from './guard-context.ts'

type Callback = (this: unknown, ...given: unknown[]) => unknown

interface Opening {
  /** Undefined once a BEGIN has taken it, or the library has finished opening it. */
  own: LibraryTransaction | undefined
}

const enclosing = sharedByCopies(
  'libraryTransactions',
  () => new AsyncVariable<readonly LibraryTransaction[]>(),
)
const openings = sharedByCopies('libraryOpenings', () => new AsyncVariable<Opening>())

/** Returns the application's open transactions that have led to this call, outermost first. */
export function enclosingLibraryTransactions(): LibraryTransaction[] {
  return enclosing.get()?.filter(({ hasEnded }) => !hasEnded) ?? []
}

/**
 * `open` must run its argument in a transaction that may write, and settle after that has ended. `onBegun` is for
 * a library whose transactions can commit before or after the callback ends. It must call `runChecks` before the COMMIT.
 * @public The adapters call it.
 */
export function runLibraryTransaction(
  open: (callback: Callback) => unknown,
  work: Callback,
  txOf = (first: unknown) => first,
  onBegun?: (tx: object, own: LibraryTransaction) => void,
): unknown {
  // A library may build its manual transactions on those with a callback.
  const manual = openings.get()?.own
  if (manual?.isManual)
    return open(function (...given) {
      onBegun?.(Object(txOf(given[0])), manual)
      return work.apply(this, given)
    })

  const outer = enclosingLibraryTransactions()
  const first = newTransaction(false)
  const opening: Opening = { own: first }
  const guards = libraryGuards()
  /** A driver for SQLite returns a function, which opens a transaction whenever and wherever it is called. */
  let isReusable = false

  function callback(this: unknown, ...given: unknown[]): unknown {
    const own = isReusable ? newTransaction(false) : first
    opening.own = undefined
    own.tx = Object(txOf(given[0])) as object
    own.hasEnded = false
    onBegun?.(own.tx, own)
    try {
      return finish(own, () => {
        for (const guard of isReusable ? libraryGuards() : guards) guard.begin(own)
        return enclosing.run([...outer, own], () => work.apply(this, given))
      })
    } finally {
      if (isReusable) void runAtEnd(own)
    }
  }

  return keepingLocks(() => {
    const begin = () => openings.run(opening, open, callback)
    const end = () => runAtEnd(first)
    let prepared: Promise<void> | undefined
    for (const guard of guards) prepared = prepared?.then(() => guard.prepare()) ?? guard.prepare()
    let ended: unknown
    try {
      ended = prepared?.then(begin) ?? begin()
    } finally {
      if (!isThenable(ended)) void end()
    }
    isReusable = typeof ended === 'function'
    if (isNative(ended)) return ended.finally(end)
    if (isThenable(ended)) ended.then(end, end)
    return ended
  })
}

/** Calls `begin`, a method with which a library begins a manual transaction. */
export function beginManualTransaction(begin: () => Promise<unknown>): Promise<unknown> {
  if (openings.get()?.own !== undefined) return begin()
  const opening: Opening = { own: enterManualTransaction() }
  return openings.run(opening, begin).finally(() => {
    opening.own = undefined
  })
}

/** Returns the transaction that the caller's BEGIN opens. Unless a library is opening one, that is a new manual transaction. */
export function transactionOfBegin(): LibraryTransaction {
  const opening = openings.get()
  const own = opening?.own ?? enterManualTransaction()
  if (opening !== undefined) opening.own = undefined
  return own
}

/**
 * The mark also reaches the tasks that the caller's caller starts next, as in `Promise.all([a(), b()])`. If `b` begins its own
 * transaction, that of `a` has not been confirmed yet, and is left out. Without a mark, as on workerd, a lock still finds the
 * transaction by its statements.
 */
function enterManualTransaction(): LibraryTransaction {
  const own = newTransaction(true)
  enclosing.enter([...enclosingLibraryTransactions(), own])
  return own
}

function newTransaction(isManual: boolean): LibraryTransaction {
  return { isManual, hasEnded: true, fenced: new Set(), checks: [], atEnd: [] }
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

export function runAtEnd({ atEnd }: LibraryTransaction): Promise<unknown> | undefined {
  return atEnd.length > 0 ? Promise.all(atEnd.splice(0).map((run) => run())) : undefined
}

function libraryGuards(): LibraryGuard[] {
  return guardSources()?.flatMap(({ lock }) => lock?.guardLibrary() ?? []) ?? []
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
