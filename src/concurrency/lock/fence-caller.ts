/**
 * `acquire` and `tryAcquire` have no callback, so their lock fences the rest of the calling function, until it is released.
 *
 * That mark is part of the async context, so it also reaches the tasks that the caller's caller starts next, as in
 * `Promise.all([a(), b()])`. Their writes are checked too, and so fail if `a` has really been replaced. Conversely, the mark
 * does not reach the caller of a helper that has awaited something before it acquires the lock.
 *
 * `await using` repairs both, because it reads the lock's disposer in the function that owns it. The mark then moves there.
 */
import { HoldfastError } from '../../core/errors/errors.ts'
import {
  enterGuarded,
  type GuardSource,
  type SourceGroup,
} from '../../store/transaction/guards/guard-context.ts'
import type { LockSet } from './held-lock.ts'
import type { OpenLock } from './open-calls.ts'

/** Call it before the first `await`. @throws UNSUPPORTED on a runtime that cannot mark the caller */
export async function fenceCaller<L extends OpenLock | LockSet | undefined>(
  subject: string,
  acquire: () => Promise<L>,
): Promise<L> {
  const group: SourceGroup = { sources: undefined }
  if (!enterGuarded(group))
    throw new HoldfastError('UNSUPPORTED', {
      reason: `${subject} cannot fence its caller, because this runtime lacks AsyncLocalStorage.enterWith; use withLock`,
    })
  let acquired: L | undefined
  try {
    acquired = await acquire()
  } finally {
    group.sources = locksOf(acquired).flatMap(sourcesOf)
  }
  if (acquired !== undefined) moveToOwner(acquired, group)
  return acquired
}

/**
 * A caller that has lost the lock may acquire it again without a release. But a later mark may also come from a task that the
 * caller has started, so it only takes over once the loss is known. A later `withLock` cannot, because it has a callback.
 */
function sourcesOf(lock: OpenLock): GuardSource[] {
  const source = lock.fencing?.sourceUntil(() => lock.isReleased)
  const yieldsTo = (later: GuardSource) => later.yieldsTo === undefined || !lock.isHeld()
  return source === undefined ? [] : [Object.assign(source, { yieldsTo })]
}

function locksOf(acquired: OpenLock | LockSet | undefined): readonly OpenLock[] {
  if (acquired === undefined) return []
  return 'locks' in acquired ? (acquired.locks as readonly object[] as readonly OpenLock[]) : [acquired]
}

function moveToOwner(acquired: AsyncDisposable, group: SourceGroup): void {
  const { sources } = group
  const dispose = acquired[Symbol.asyncDispose]
  // Later on, the caller may have used the lock, and only passed it on to be released.
  let isFresh = true
  process.nextTick(() => {
    isFresh = false
  })
  Object.defineProperty(acquired, Symbol.asyncDispose, {
    get() {
      if (isFresh) group.sources = []
      enterGuarded({ sources })
      return dispose
    },
  })
}
