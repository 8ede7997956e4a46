import { sharedByCopies } from '../engine/shared-by-copies.ts'
import { CommitGate } from './gate.ts'
import type { LibraryLink } from './link.ts'
import type { Method } from './members.ts'

/** The members of `LibraryLink` that a transaction shares with its savepoints. */
type Watched = Required<Pick<LibraryLink, 'gate' | 'afterCommit'>>

type Methods = Record<string, Method>

const watched = sharedByCopies('transactionCallbacks', () => new WeakMap<object, WeakMap<object, Watched>>())
const nothing = async () => {}

/**
 * For libraries whose transactions always run in a callback: wraps each callback, so that it passes through a
 * `CommitGate` before the library commits or rolls back. `target[method]` opens a transaction, and the
 * methods `nested` of a transaction open a savepoint.
 *
 * Returns a map of the open transactions. It does not contain transactions that have ended, or that were not
 * opened through `target`.
 */
export function watchCallbacks(
  target: object,
  method: string,
  nested: readonly string[],
): WeakMap<object, Watched> {
  const known = watched.get(target)
  if (known !== undefined) return known
  const open = new WeakMap<object, Watched>()
  watched.set(target, open)
  let lastSavepoint = 0

  /** `name` is the savepoint's name, or undefined for the outermost transaction. */
  const guard = (work: Method, shared: Watched, name?: string) => async (tx: Methods) => {
    const { gate } = shared
    open.set(tx, shared)
    for (const each of nested) if (tx[each] !== undefined) watchSavepoints(tx, each, shared)
    try {
      const returned = work(tx)
      // postgres.js runs an array of queries that the callback returns synchronously.
      const result = await (Array.isArray(returned) ? Promise.all(returned) : returned)
      const end = { kind: name === undefined ? 'commit' : 'release', name } as const
      if (!gate.tryPass(end)) await gate.pass(end, nothing, nothing)
      return result
    } catch (error) {
      await gate.pass({ kind: name === undefined ? 'rollback' : 'rollback-to', name }, nothing, nothing)
      throw error
    } finally {
      open.delete(tx)
    }
  }

  function watchSavepoints(tx: Methods, each: string, shared: Watched): void {
    const original = tx[each] as Method
    tx[each] = async (...given: unknown[]) => {
      const name = String(++lastSavepoint)
      await shared.gate.pass({ kind: 'savepoint', name }, nothing, nothing)
      return original.apply(
        tx,
        given.map((one) => (typeof one === 'function' ? guard(one as Method, shared, name) : one)),
      )
    }
  }

  const methods = target as Methods
  const original = methods[method] as Method<Promise<unknown>>
  methods[method] = function (this: unknown, ...given: unknown[]) {
    // The `CommitGate` finishes before the library sends COMMIT, so the hooks must wait for the library's
    // promise instead.
    const afterCommit = (hook: () => void) => void ended.then(hook, () => {})
    const shared = { gate: new CommitGate(), afterCommit }
    const ended: Promise<unknown> = original.apply(
      this,
      given.map((one) => (typeof one === 'function' ? guard(one as Method, shared) : one)),
    )
    return ended
  }
  return open
}
