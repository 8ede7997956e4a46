/** The HTTP headers, status codes and error bodies of a step call. See docs/services/participants.md. */

import { errorText } from '../../core/errors/error-text.ts'
import {
  HoldfastError,
  isHoldfastError,
  mustNotRunAgain,
  type PayloadIssue,
} from '../../core/errors/errors.ts'
import { checkArguments, isObject } from '../../core/validation/arguments.ts'
import { checkStepCall } from '../call-options.ts'
import { isOutOfOrderCode } from '../errors.ts'
import { SAGA_MAX, STEP_MAX, STEP_PHASES, type StepCall, type StepPhase } from '../step.ts'

export const STEP_HEADERS = {
  saga: 'holdfast-saga',
  step: 'holdfast-step',
  phase: 'holdfast-phase',
  epoch: 'holdfast-epoch',
  applied: 'holdfast-applied',
  repeated: 'holdfast-repeated',
} as const

export interface StepErrorBody {
  readonly error: {
    readonly code: string
    readonly message: string
    /** Set for STEP_REFUSED. */
    readonly reason?: string
    readonly details?: unknown
    /** Set for STALE_EPOCH: the saga's highest epoch, as a decimal string. */
    readonly currentEpoch?: string
    /** Set for STEP_INVALID: the fields that do not match the schema. */
    readonly issues?: readonly { readonly path: string; readonly message: string }[]
  }
}

export function invalidCall(
  reason: string,
  options: ErrorOptions & { readonly status?: number; readonly issues?: readonly PayloadIssue[] } = {},
): HoldfastError<'STEP_INVALID'> {
  const { status = 400, issues, ...errorOptions } = options
  return new HoldfastError('STEP_INVALID', { reason, status, ...(issues && { issues }) }, errorOptions)
}

/** Returns the request headers that identify a call. Use it if you write your own HTTP client. */
export function stepHeaders(call: StepCall): Record<string, string> {
  checkArguments('stepHeaders', isObject('call', call))
  const { saga, step, phase, epoch } = call
  checkStepCall('stepHeaders', { saga, step, phase, epoch })
  return {
    [STEP_HEADERS.saga]: encodeHeader(saga),
    [STEP_HEADERS.step]: encodeHeader(step),
    [STEP_HEADERS.phase]: phase,
    [STEP_HEADERS.epoch]: epoch.toString(),
    ...(call.applied === true && { [STEP_HEADERS.applied]: 'true' }),
  }
}

/** @throws STEP_INVALID if a header is missing or malformed */
export function readStepHeaders(header: (name: string) => string | undefined): StepCall {
  const phase = required(header, STEP_HEADERS.phase)
  if (!STEP_PHASES.includes(phase as StepPhase)) {
    throw invalidCall(`${STEP_HEADERS.phase} must be one of ${STEP_PHASES.join(', ')}`)
  }
  const epoch = required(header, STEP_HEADERS.epoch)
  if (!/^\d{1,19}$/.test(epoch) || BigInt(epoch) >= 2n ** 63n) {
    throw invalidCall(`${STEP_HEADERS.epoch} must be a whole number from 0 to 2^63 - 1`)
  }
  return {
    saga: readName(header, STEP_HEADERS.saga, SAGA_MAX),
    step: readName(header, STEP_HEADERS.step, STEP_MAX),
    phase: phase as StepPhase,
    epoch: BigInt(epoch),
    ...(header(STEP_HEADERS.applied) === 'true' && { applied: true }),
  }
}

function readName(header: (name: string) => string | undefined, name: string, maxLength: number): string {
  const text = decodeHeader(name, required(header, name))
  if (text.length > maxLength) throw invalidCall(`${name} has more than ${maxLength} characters`)
  if (text.includes('\0') || !text.isWellFormed())
    throw invalidCall(`${name} contains a character that cannot be stored`)
  return text
}

function required(header: (name: string) => string | undefined, name: string): string {
  const value = header(name)
  if (value === undefined || value === '') throw invalidCall(`the header ${name} is missing`)
  return value
}

/** Percent-encodes `%` and all characters that are not visible ASCII. */
function encodeHeader(text: string): string {
  return text.replaceAll(/[^\x21-\x24\x26-\x7e]+/gu, encodeURIComponent)
}

function decodeHeader(name: string, text: string): string {
  try {
    return decodeURIComponent(text)
  } catch (cause) {
    throw invalidCall(`${name} has invalid percent-encoding`, { cause })
  }
}

/** Maps an error to a response. Hides the messages of unexpected errors, which may contain private data. */
export function answerOfError(
  error: unknown,
  isOutage: boolean,
): {
  readonly status: number
  readonly body: StepErrorBody
  readonly retryAfterS?: number
} {
  if (isOutage) {
    const message =
      'the database or another service is busy or unavailable; the step may have run, but it is safe to retry'
    return { status: 503, body: { error: { code: 'STEP_BUSY', message } }, retryAfterS: 1 }
  }
  if (!isHoldfastError(error)) return internalError()
  const { code } = error
  const message = errorText(error)
  if (isHoldfastError(error, 'STEP_REFUSED')) {
    const { reason = 'refused', details } = error.details
    return {
      status: 409,
      body: { error: { code, message, reason, ...(details === undefined ? {} : { details }) } },
    }
  }
  if (isOutOfOrderCode(code)) return { status: 410, body: { error: { code, message } } }
  if (isHoldfastError(error, 'STALE_EPOCH')) {
    const { current } = error.details
    return {
      status: 412,
      body: { error: { code, message, ...(current === undefined ? {} : { currentEpoch: `${current}` }) } },
    }
  }
  if (isHoldfastError(error, 'STEP_INVALID')) {
    const { status = 400, issues } = error.details
    return { status, body: { error: { code, message, ...(issues && { issues }) } } }
  }
  if (code === 'TRANSACTION_ENDED') return { status: 500, body: { error: { code, message } } }
  if (mustNotRunAgain(error))
    return {
      status: 500,
      body: { error: { code: error.code, message: 'the log of the participant has the cause' } },
    }
  if (code === 'HANDLER_MISSING') return { status: 404, body: { error: { code, message } } }
  return internalError()
}

function internalError(): { readonly status: number; readonly body: StepErrorBody } {
  return {
    status: 500,
    body: {
      error: { code: 'STEP_FAILED', message: 'the log of the participant has the cause' },
    },
  }
}
