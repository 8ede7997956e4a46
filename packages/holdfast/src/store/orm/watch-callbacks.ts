import { CommitGate } from './gate.ts'
import type { LibraryLink } from './link.ts'
import type { Foreign } from './watch.ts'

/** The part of a link that one transaction shares with its savepoints. */
type Watched = Required<Pick<LibraryLink, 'gate' | 'afterCommit'>>

const watched = new WeakMap<object, WeakMap<object, Watched>>()
const nothing = async () => {}
let lastSavepoint = 0

/**
 * Puts a `CommitGate` at the end of each transaction callback, for libraries whose transactions always have
 * one. `target[method]` opens a transaction, and the methods `nested` of a transaction open a savepoint.
 *
 * Returns the open transactions. A transaction that has ended, or that another object has opened, is missing.
 */
export function watchCallbacks(
  target: Foreign,
  method: string,
  nested: readonly string[],
): WeakMap<object, Watched> {
  const known = watched.get(target)
  if (known !== undefined) return known
  const open = new WeakMap<object, Watched>()
  watched.set(target, open)

  /** `name` is the savepoint's name, or undefined for the outermost transaction. */
  const guard = (work: Foreign, shared: Watched, name?: string) => async (tx: Foreign) => {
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

  function watchSavepoints(tx: Foreign, each: string, shared: Watched): void {
    const original = tx[each]
    tx[each] = async (...given: unknown[]) => {
      const name = String(++lastSavepoint)
      await shared.gate.pass({ kind: 'savepoint', name }, nothing, nothing)
      return original.apply(
        tx,
        given.map((one) => (typeof one === 'function' ? guard(one, shared, name) : one)),
      )
    }
  }

  const original = target[method]
  target[method] = function (this: unknown, ...given: unknown[]) {
    // The gate passes before the library sends COMMIT, so the hooks wait for the library's promise.
    const afterCommit = (hook: () => void) => void ended.then(hook, () => {})
    const shared = { gate: new CommitGate(), afterCommit }
    const ended: Promise<unknown> = original.apply(
      this,
      given.map((one) => (typeof one === 'function' ? guard(one, shared) : one)),
    )
    return ended
  }
  return open
}
