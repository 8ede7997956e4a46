/**
 * Decides whether the return of an application's function is a success. Every function of a job or a saga is called through this
 * file: jobs, `onFailure`, steps, pivots, reservations and compensations. See docs/design/endings.md.
 *
 * The function of a transaction is judged before its commit, so a confirmed commit is always a success. The answer of a
 * participant involves no such function.
 */
import { types } from 'node:util'
import { HoldfastError } from '../../core/errors/errors.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { isStoreFailure } from '../../primitives/callback/blame.ts'
import type { Store } from '../../store/store.ts'
import { type AttemptContext, runningStep } from './single-attempt.ts'

/** Calls `work` with a copy of `context`. Throws like `judgeReturn`. */
export function callFunction<Context extends AttemptContext, T>(
  context: Context,
  work: (context: Context) => T,
): Promise<Awaited<T>> {
  return judgeReturn(context, (readSignal) =>
    work({
      ...context,
      get signal() {
        return readSignal()
      },
    }),
  )
}

/**
 * Runs `work`, which must give the application its signal only through `readSignal`. Code that has seen neither its signal nor a
 * failed transaction cannot know of an abort, so its return proves that it has finished.
 *
 * @throws the reason of the abort, if the code may have returned because of it
 * @throws the error of a transaction that the code has given up because the store was away
 * @throws the error of a call that Holdfast has refused, also if the code has caught it
 */
export async function judgeReturn<T>(
  attempt: Pick<AttemptContext, 'signal'>,
  work: (readSignal: () => AbortSignal) => T,
): Promise<Awaited<T>> {
  const running = runningStep.getStore()
  let hasReadSignal = false
  let result: Awaited<T>
  try {
    result = await work(() => {
      hasReadSignal = true
      return attempt.signal
    })
  } catch (error) {
    throw running?.misuse ?? error
  }
  if (running?.misuse !== undefined) throw running.misuse
  if (hasReadSignal || running?.hasFailedTransaction) attempt.signal.throwIfAborted()
  for (const error of running?.outages?.values() ?? []) throw error
  if (types.isGeneratorObject(result))
    checkArguments('the work', 'it has returned a generator, whose code does not run; use an async function')
  return result
}

/** Tells the running attempt, if there is one, when a call that commits by itself has failed. */
export function reportToAttempt<T>(store: Store, call: Promise<T>): Promise<T> {
  const running = runningStep.getStore()
  if (running === undefined) return call
  return call.catch((error: unknown) => {
    running.transactionFailed(call, error, { isOutage: running.isOwnStore(store) && isStoreFailure(error) })
    throw error
  })
}

/**
 * Call this before a start or an event that has no id commits by itself. Each attempt would add another one. A branch of an attempt
 * that has failed is refused too, because the next attempt runs it again.
 * @throws CONFIG_INVALID inside an attempt, which then fails
 */
export function refuseInAttempt(subject: string, store: Store): void {
  const running = runningStep.getStore()
  if (running === undefined || running.hasSucceeded) return
  const { isJob } = running.run
  const remedy =
    isJob && running.isOwnStore(store)
      ? "make it with the tx of the job's transaction(name, (tx) => …), or pass an id"
      : "pass an id made from the attempt's idempotencyKey and the id of the item"
  const problem = `each attempt of this ${isJob ? 'job' : 'step'} would repeat this call; ${remedy}`
  running.misuse ??= new HoldfastError('CONFIG_INVALID', { subject, problems: [problem] })
  throw running.misuse
}
