import * as v from 'valibot'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { parseHttpAddress } from '../../../core/text/secrets.ts'
import { throwIfAborted } from '../../../core/time/abort.ts'
import { systemClock } from '../../../core/time/clock.ts'
import { checkArguments, isObject, isUrl } from '../../../core/validation/arguments.ts'
import { reviveResult } from '../../../core/validation/codec.ts'
import { encodeJson, parseJsonOr } from '../../../core/validation/json.ts'
import {
  type EntriesOf,
  functionOf,
  resolveOptions,
  valueThat,
} from '../../../core/validation/option-schemas.ts'
import { checkSchema, type StandardSchemaV1 } from '../../../core/validation/standard-schema.ts'
import { type HttpAnswer, type NoAnswerError, postJson } from '../../../primitives/http/post-json.ts'
import { remoteCallEntries } from '../call-options.ts'
import { isOutOfOrderCode, type RefusalDetails } from '../errors.ts'
import type { StepOutcome } from '../participant.ts'
import { describeStepCall, isForward, type StepCall } from '../step.ts'
import { retryAfterMs } from './retry-after.ts'
import { invalidCall, STEP_HEADERS, type StepErrorBody, stepHeaders } from './wire.ts'

export interface CallStepOptions<Result> extends StepCall {
  /** Sent as JSON. Default null. */
  readonly input?: unknown
  /** Validates the result of `do` or `try`, and determines its type. Default: no validation. */
  readonly schema?: StandardSchemaV1<unknown, Result>
  /** Aborts the call. Default: none. */
  readonly signal?: AbortSignal
  /** The time limit for the whole call. Default 30,000. */
  readonly timeoutMs?: number
  /** Additional request headers, for example for authorization or tracing. Default: none. */
  readonly headers?: Readonly<Record<string, string>>
  /** Sends the request. Default: the global `fetch`. */
  readonly fetch?: typeof fetch
  /** The maximum size of the response body. Default 2,000,000. */
  readonly maxPayloadBytes?: number
}

const Options = v.object({
  ...remoteCallEntries,
  headers: v.optional(
    valueThat<Record<string, string>>('an object', (value) => isObject('', value) === true),
  ),
  fetch: v.optional(functionOf<typeof fetch>()),
} satisfies EntriesOf<CallStepOptions<unknown>>)

/**
 * Calls one phase of a step over HTTP. Makes one attempt; it is safe to retry with the same options.
 *
 * @throws STEP_REFUSED, STEP_COMPENSATED, STEP_CONFIRMED, STEP_NOT_TRIED, STALE_EPOCH or STEP_INVALID if the
 * participant responds with that code
 * @throws STEP_UNANSWERED if no response arrives, or if the response reports any other error
 * @throws STEP_ANSWER_INVALID (outcome `applied`) if the result is missing or does not match `schema`
 * @throws the reason of `signal` if it was aborted before the request was sent
 * @example
 * ```ts
 * await s.step('charge', ({ caller, step, epoch, signal }) =>
 *   callStep(url, { saga: caller, step, phase: 'do', epoch, signal, input: order }),
 * )
 * ```
 */
export async function callStep<Result = unknown>(
  url: string | URL,
  options: CallStepOptions<Result>,
): Promise<StepOutcome<Result>> {
  checkArguments('callStep', isUrl('url', url), isObject('options', options))
  const call = resolveOptions('callStep', Options, options)
  const { input, signal, timeoutMs, headers, maxPayloadBytes, fetch } = call
  const { schema } = options
  const address = parseHttpAddress(url)
  const subject = describeStepCall(call)
  const body = encodeJson(`input of ${subject}`, input, 100_000_000)
  throwIfAborted(signal)
  const response = await postJson(address, {
    body,
    headers: { ...headers, ...stepHeaders(call) },
    timeoutMs,
    maxAnswerBytes: maxPayloadBytes,
    signal,
    fetch,
  }).catch((error: NoAnswerError) => {
    throw unanswered(subject, error)
  })
  const parsed = parseJsonOr(response.text, undefined)
  if (response.status !== 200)
    throw errorOf(subject, address.shown, call, response, parsed as Partial<StepErrorBody> | undefined)
  if (typeof parsed !== 'object' || parsed === null || !('result' in parsed))
    throw new HoldfastError('STEP_ANSWER_INVALID', {
      subject: subject,
      reason: 'the field "result" is missing',
    })
  const kind = response.headers.get(STEP_HEADERS.repeated) === 'true' ? 'repeated' : 'done'
  try {
    const result = reviveResult(parsed.result)
    if (schema === undefined || !isForward(call.phase))
      return { kind, result: (result ?? undefined) as Result }
    return { kind, result: await checkSchema(`result of ${subject}`, schema, result) }
  } catch (cause) {
    throw new HoldfastError(
      'STEP_ANSWER_INVALID',
      { subject: subject, reason: (cause as Error).message },
      { cause },
    )
  }
}

/** Responses that mean "retry later". */
export const UNAVAILABLE_STATUSES: readonly number[] = [429, 502, 503, 504]

export function unanswered(
  subject: string,
  { message, isUnavailable, isUnsent, cause }: NoAnswerError,
): Error {
  return new HoldfastError(
    'STEP_UNANSWERED',
    { subject, reason: message, isUnavailable },
    { cause, outcome: isUnsent ? 'not-applied' : 'unknown' },
  )
}

/** Converts a response to an error. Ignores the body's error code if it does not match the HTTP status. */
function errorOf(
  subject: string,
  shown: string,
  call: StepCall,
  response: HttpAnswer,
  body: Partial<StepErrorBody> | undefined,
): Error {
  const { status } = response
  const error = typeof body?.error === 'object' && body.error !== null ? body.error : undefined
  if (status === 409 && error?.code === 'STEP_REFUSED') {
    const { reason, message, details } = error
    return new HoldfastError('STEP_REFUSED', {
      reason: typeof reason === 'string' ? reason : 'refused',
      message: `${subject}: ${message}`,
      ...(typeof details === 'object' && details !== null ? { details: details as RefusalDetails } : {}),
    })
  }
  if (status === 410 && isOutOfOrderCode(error?.code))
    return new HoldfastError(error.code, { subject: subject })
  if (status === 412 && error?.code === 'STALE_EPOCH') {
    const { currentEpoch } = error
    const current = /^\d{1,19}$/.test(currentEpoch ?? '') ? BigInt(currentEpoch as string) : undefined
    return new HoldfastError('STALE_EPOCH', { subject: subject, presented: call.epoch, current })
  }
  if (status === 500 && error?.code === 'TRANSACTION_ENDED') return new HoldfastError(error.code, undefined)
  const isRejection = status >= 400 && status < 500 && status !== 408 && status !== 429
  // Other 4xx responses can be retried, because they might come from a proxy during a deployment.
  if (isRejection && error?.code === 'STEP_INVALID')
    return invalidCall(`${subject}: ${error.message ?? `the participant answered ${status}`}`, { status })
  return new HoldfastError('STEP_UNANSWERED', {
    subject: subject,
    reason: `${shown} answered ${status}`,
    status,
    isUnavailable: UNAVAILABLE_STATUSES.includes(status),
    retryAfterMs: retryAfterMs(response.headers, systemClock.now()),
  })
}
