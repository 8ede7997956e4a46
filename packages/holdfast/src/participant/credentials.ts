/** The options `headers` and `token`, which can be functions because tokens expire. */
import * as v from 'valibot'
import { errorText } from '../core/errors/error-text.ts'
import { orAbort, throwIfAborted } from '../core/time/abort.ts'
import { systemClock } from '../core/time/clock.ts'
import { within } from '../core/time/timer.ts'
import { functionOf } from '../core/validation/option-schemas.ts'
import { describeStepCall, type StepCall } from './step.ts'
import { notCalled } from './unanswered.ts'

export type Credentials<T> = T | (() => T | PromiseLike<T>)

export function credentialsOption<T>(fixed: v.GenericSchema<T>) {
  return v.optional(
    v.lazy((given) => (typeof given === 'function' ? functionOf<() => T | PromiseLike<T>>() : fixed)),
  )
}

/**
 * Returns the credentials for one attempt, and the time that is left for its request. The messages of `schema`
 * must not quote the value.
 * @throws STEP_UNANSWERED, which makes a saga wait, if the function fails, is too slow, or returns an invalid value
 */
export async function resolveCredentials<T>(
  option: 'headers' | 'token',
  given: Credentials<T> | undefined,
  schema: v.GenericSchema<T>,
  call: StepCall & { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
): Promise<{ readonly value: T | undefined; readonly timeoutMs: number }> {
  const { timeoutMs, signal } = call
  if (typeof given !== 'function') return { value: given, timeoutMs }
  throwIfAborted(signal)
  const endMs = systemClock.monotonic() + timeoutMs
  const failure = (problem: string, options?: ErrorOptions) =>
    notCalled(describeStepCall(call), `the ${option} function failed: ${problem}`, options)
  const called = Promise.resolve().then(() => (given as () => T | PromiseLike<T>)())
  const value = await orAbort(within(systemClock, timeoutMs, called), signal).catch((cause: unknown) => {
    throw signal?.aborted
      ? failure('it did not return in time')
      : failure(errorText(cause, 'causes'), { cause })
  })
  const { issues } = v.safeParse(schema, value)
  if (issues !== undefined) throw failure(`its result ${issues[0].message}`)
  return { value, timeoutMs: Math.max(1, Math.ceil(endMs - systemClock.monotonic())) }
}
