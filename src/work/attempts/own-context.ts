/**
 * A queue or a rate limiter that several callers share often starts the next task from the one that has just ended, and
 * so in the async context of other work. The helpers that belong to an attempt or to a saga's code do not rely on it.
 */
import { restoreContext } from '../../core/context/carrier.ts'
import { currentValues, runWithValues } from '../../core/diagnostics/async-variable.ts'
import type { Store } from '../../store/store.ts'
import { guardSources, runGuarded } from '../../store/transaction/guards/guard-context.ts'
import { runningStep } from './single-attempt.ts'

interface Run {
  readonly row: { readonly context: string | null }
  readonly env: { readonly store: Store }
}

/**
 * Call it inside an attempt. Returns a function that runs a helper of that attempt in the attempt's context, unless its
 * caller is there already.
 */
export function captureAttempt({ row, env }: Run): <T>(helper: () => Promise<T>) => Promise<T> {
  const own = runningStep.get()
  const values = currentValues()
  return (helper) => {
    const other = runningStep.get()
    if (other === own) return helper()
    // The task may have taken a lock itself. If the lock is that of other work, its fence can only cause an error.
    const locks = guardSources()?.filter((source) => source !== other) ?? []
    const restored = () => restoreContext(env.store.context, row.context, helper)
    const guarded = locks.reduce((inner, lock) => () => runGuarded(lock, inner), restored)
    return runWithValues(values, guarded)
  }
}
