import { HoldfastError, isPermanent } from '../../core/errors/errors.ts'
import { isError } from '../../core/errors/thrown.ts'
import type { LockEngine } from './engine.ts'

/** Returns the error to report if a retry cannot fix `error`. Returns undefined if a retry may succeed. */
export function nonRetryableError(engine: LockEngine, error: unknown): Error | undefined {
  return isPermanent(error) ? (error as Error) : engine.diagnose?.(error)
}

/** The driver errors that a retry cannot fix. The first matching row applies. */
export type Diagnoses = readonly (readonly [message: RegExp, reason: string, remedy: string])[]

export function diagnoseEngineError(engine: string, diagnoses: Diagnoses, cause: unknown): Error | undefined {
  const found = isError(cause) ? diagnoses.find(([message]) => message.test(cause.message)) : undefined
  if (found === undefined) return undefined
  const [, reason, remedy] = found
  return new HoldfastError('LOCK_ENGINE_UNUSABLE', { engine, reason, remedy }, { cause })
}

/** The outcome is `unknown`, because the request may have been sent before the client was closed. */
export function clientClosed(engine: string, cause: unknown): Error {
  return new HoldfastError(
    'LOCK_ENGINE_UNUSABLE',
    { engine, reason: 'the client is closed', remedy: 'keep the client open while locks are in use' },
    { cause, outcome: 'unknown' },
  )
}
