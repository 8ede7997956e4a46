import * as v from 'valibot'
import { durationMs, resolveOptions } from '../../core/validation/option-schemas.ts'

/**
 * How long a stop waits for work in flight. This is 5 s less than the 30 s after which Kubernetes, ECS and
 * Heroku kill a process.
 */
export const DRAIN_TIMEOUT_MS = 25_000

export interface StopLimits {
  /** How long to wait for work in flight. Default 25,000. */
  readonly drainTimeoutMs?: number
}

const StopOptions = v.object({ drainTimeoutMs: v.optional(durationMs({ min: 0 })) })

/** Validates the options of `stop` and returns `drainTimeoutMs`. @throws CONFIG_INVALID */
export function resolveDrainTimeoutMs(subject: string, given: unknown, defaultMs: number): number {
  return resolveOptions(subject, StopOptions, given).drainTimeoutMs ?? defaultMs
}
