import * as v from 'valibot'
import { checkArguments, isUrl } from '../../../core/validation/arguments.ts'
import { durationMs, functionOf, resolveOptions } from '../../../core/validation/option-schemas.ts'
import { type ConformanceCheck, conformanceChecks } from './checks.ts'
import { ConformanceClient } from './client.ts'

export interface CheckResult {
  readonly name: string
  readonly passed: boolean
  /** The expected and the actual behavior. Missing if the check passed. */
  readonly problem?: string
}

const Options = v.object({
  /** The time limit for each request. */
  timeoutMs: v.optional(durationMs(), 10_000),
  onResult: v.optional(functionOf<(result: CheckResult) => void>()),
})

/**
 * Runs the conformance checks against the participant at `url`. Each check uses a new saga and a new account,
 * so you can test the same service repeatedly. The service must implement `POST <url>/step` and
 * `GET <url>/accounts/<id>` as described in docs/reference/participants.md.
 *
 * A failed check appears in the results and does not throw.
 * @throws CONFIG_INVALID
 */
export async function checkParticipant(
  url: string,
  options: v.InferInput<typeof Options> = {},
): Promise<CheckResult[]> {
  checkArguments('checkParticipant', isUrl('url', url))
  const { timeoutMs, onResult } = resolveOptions('checkParticipant', Options, options)
  const results: CheckResult[] = []
  for (const check of conformanceChecks) {
    const result = await runCheck(check, url, timeoutMs)
    onResult?.(result)
    results.push(result)
  }
  return results
}

async function runCheck(
  { name, run }: ConformanceCheck,
  url: string,
  timeoutMs: number,
): Promise<CheckResult> {
  try {
    await run(new ConformanceClient(url, timeoutMs))
    return { name, passed: true }
  } catch (error) {
    const { message, cause } = error as Error
    const why = cause instanceof Error && cause.message !== '' ? ` (${cause.message})` : ''
    return { name, passed: false, problem: `${message}${why}` }
  }
}
