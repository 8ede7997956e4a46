/**
 * A job is often an arrow function that returns the response of a client. Such a result cannot be stored, but
 * the job's work is done, and usually nobody reads the result. So the job completes anyway, and only code
 * that reads the result gets an error.
 */
import type { Log } from '../../core/diagnostics/log.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { DroppedResult, decodeResult, isNotData } from '../../core/validation/codec.ts'
import { JOB_CALL } from './rows.ts'
import { encodeStepResult } from './value.ts'

/** The definitions for which this process has logged a dropped result. */
const warned = new WeakSet<object>()

/**
 * Like `encodeStepResult`, but stores a placeholder instead of a result that is not plain data, such as an
 * HTTP response.
 */
export function encodeJobResult(
  { definition, log }: { readonly definition: { readonly name: string }; readonly log: Log },
  value: unknown,
): string | null {
  try {
    return encodeStepResult(JOB_CALL.step, value)
  } catch (error) {
    const { cause } = error as Error
    if (!isNotData(cause)) throw error
    const problem = cause.details.issues.map(({ path, message }) => `${path}: ${message}`).join('; ')
    if (!warned.has(definition))
      log.warn('the result of a job was dropped; return only the fields that you need, or nothing', {
        name: definition.name,
        problem,
      })
    warned.add(definition)
    return encodeStepResult(JOB_CALL.step, new DroppedResult(problem))
  }
}

/** Decodes the output of the completed job or saga `id`. @throws RESULT_DROPPED */
export function decodeOutput(id: string, text: string | null): unknown {
  const output = decodeResult(text)
  if (output instanceof DroppedResult)
    throw new HoldfastError('RESULT_DROPPED', { jobId: id, problem: output.problem })
  return output
}

/**
 * Decodes the output of a child for the child's compensation. A dropped result becomes undefined, because the
 * compensation must run even without it.
 */
export function decodeOutputIfKept(text: string | null): unknown {
  const output = decodeResult(text)
  return output instanceof DroppedResult ? undefined : output
}
