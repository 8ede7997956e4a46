import { errorText } from '../core/errors/error-text.ts'
import { HoldfastError } from '../core/errors/errors.ts'
import { isName } from '../core/validation/arguments.ts'
import { reviveResult } from '../core/validation/codec.ts'
import { parseForeignJson } from '../core/validation/foreign-json.ts'
import { checkSchema, type StandardSchemaV1 } from '../core/validation/standard-schema.ts'
import { asAnswer, type RefusalDetails } from './errors.ts'
import type { StepOutcome } from './participant.ts'
import { describeStepCall, isForward, type StepCall } from './step.ts'

/** The successful response of a participant, over either transport. */
export interface StepAnswer {
  /** Valid JSON, exactly as the participant wrote it. */
  readonly resultJson: string
  readonly repeated: boolean
  /**
   * True if the participant has declared that its result uses the `$holdfast` tags of Holdfast's codec.
   * Otherwise such keys are ordinary data.
   */
  readonly isTagged: boolean
}

/** Builds a participant's refusal from unchecked fields. It ignores malformed ones, so that the refusal reaches the saga. */
export function refusalFrom(given: Readonly<Record<string, unknown>>): Error {
  const { message, details } = given
  const reason = isName('', given.reason) === true ? (given.reason as string) : 'refused'
  const hasDetails = typeof details === 'object' && details !== null && !Array.isArray(details)
  const refusal = new HoldfastError('STEP_REFUSED', {
    reason,
    ...(typeof message === 'string' && { message }),
    ...(hasDetails && { details: details as RefusalDetails }),
  })
  return asAnswer(refusal)
}

/** @throws STEP_RESPONSE_INVALID */
export async function decodeAnswer<Result>(
  call: StepCall,
  { resultJson, repeated, isTagged }: StepAnswer,
  schema?: StandardSchemaV1<unknown, Result>,
): Promise<StepOutcome<Result>> {
  const subject = describeStepCall(call)
  const kind = repeated ? 'repeated' : 'done'
  // The saga ignores the result of a compensation or confirmation, so do not validate that result.
  const isUsed = isForward(call.phase)
  try {
    const json: unknown = isUsed ? parseForeignJson('result', resultJson) : JSON.parse(resultJson)
    const result = isTagged ? reviveResult(json) : json
    if (schema === undefined || !isUsed) return { kind, result: (result ?? undefined) as Result }
    return { kind, result: await checkSchema('result', schema, result) }
  } catch (cause) {
    throw new HoldfastError('STEP_RESPONSE_INVALID', { subject, reason: errorText(cause) }, { cause })
  }
}
