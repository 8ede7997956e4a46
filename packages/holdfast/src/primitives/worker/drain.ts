import * as v from 'valibot'
import { durationMs, resolveOptions } from '../../core/validation/option-schemas.ts'

const StopOptions = v.object({ drainTimeoutMs: v.optional(durationMs({ min: 0 })) })

/** Validates the options of `stop` and returns `drainTimeoutMs`. @throws CONFIG_INVALID */
export function resolveDrainTimeoutMs(subject: string, given: unknown, defaultMs: number): number {
  return resolveOptions(subject, StopOptions, given).drainTimeoutMs ?? defaultMs
}
