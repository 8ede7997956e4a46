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
  const running = runningStep.get()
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
  if (running !== undefined) running.returned = { value: result }
  if (running?.misuse !== undefined) throw running.misuse
  if (hasReadSignal || running?.hasFailedTransaction) attempt.signal.throwIfAborted()
  for (const error of running?.outages?.values() ?? []) throw error
  if (types.isGeneratorObject(result))
    checkArguments('the work', 'it has returned a generator, whose code does not run; use an async function')
  return result
}

/**
 * Identifies a write among all writes to a store, such as `['once', scope, key]`. Two calls with the same identity have the
 * same effect, so the second makes up for a failure of the first.
 */
export type WriteIdentity = readonly unknown[]

/**
 * Tells the running attempt, if there is one, how a call that commits by itself has ended. `identify` returns one entry for each write
 * of the call. An entry is undefined if the write has no key or id, so that no later call can repair it.
 */
export function reportToAttempt<T>(
  store: Store,
  call: Promise<T>,
  identify: () => readonly (WriteIdentity | undefined)[] = () => [undefined],
): Promise<T> {
  const running = runningStep.get()
  if (running === undefined) return call
  const isOwn = running.isOwnStore(store)
  const writes = () =>
    identify().map((identity) => (identity === undefined ? call : JSON.stringify(identity)))
  return call.then(
    (result) => {
      if (isOwn && running.outages?.size) for (const write of writes()) running.outages.delete(write)
      return result
    },
    (error: unknown) => {
      running.hasFailedTransaction = true
      if (isOwn && isStoreFailure(error))
        for (const write of writes()) running.transactionFailed(write, error, { isOutage: true })
      throw error
    },
  )
}

/** The definitions that this process has warned about. */
const warned = new WeakSet<object>()

/**
 * Call this before a start or an event that has no id commits by itself. If the running attempt is repeated, the call is repeated too.
 * That can be what the code wants, as for an alert in a `catch`, so it is only logged.
 * @throws CONFIG_INVALID under `alwaysReplay`, while the attempt is running. The attempt then fails.
 */
export function noteRepeatableCall(subject: string, store: Store): void {
  const running = runningStep.get()
  if (running === undefined || running.state === 'succeeded') return
  const { isJob, env } = running.run
  const remedy =
    isJob && running.isOwnStore(store)
      ? "make it with the tx of the job's transaction(name, (tx) => …), or pass an id"
      : "pass an id made from the attempt's idempotencyKey and the id of the item"
  if (env.alwaysReplay && running.state === 'running') {
    const problem = `each attempt of this ${isJob ? 'job' : 'step'} would repeat this call; ${remedy}`
    running.misuse ??= new HoldfastError('CONFIG_INVALID', { subject, problems: [problem] })
    throw running.misuse
  }
  if (warned.has(env.definition)) return
  warned.add(env.definition)
  env.log.warn(`a start or an event without an id is repeated if its attempt is; ${remedy}`, {
    name: env.definition.name,
    call: subject,
  })
}
