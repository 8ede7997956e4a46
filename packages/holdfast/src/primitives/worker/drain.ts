import * as v from 'valibot'
import { durationMs, resolveOptions } from '../../core/validation/option-schemas.ts'

const StopOptions = v.object({ drainMs: v.optional(durationMs({ min: 0 })) })

/** Validates the options of `stop` and returns `drainMs`. @throws CONFIG_INVALID */
export function resolveDrainMs(subject: string, given: unknown, defaultMs: number): number {
  return resolveOptions(subject, StopOptions, given).drainMs ?? defaultMs
}
