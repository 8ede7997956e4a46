import * as v from 'valibot'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { messageOf } from '../../../core/errors/thrown.ts'
import { isName } from '../../../core/validation/arguments.ts'
import { reviveResult } from '../../../core/validation/codec.ts'
import { encodeJson } from '../../../core/validation/json.ts'
import { type EntriesOf, resolveOptions, storedName } from '../../../core/validation/option-schemas.ts'
import { checkSchema } from '../../../core/validation/standard-schema.ts'
import type { ThriftClientTls } from '../../../primitives/thrift/client-connection.ts'
import { parseExactJson } from '../../../primitives/thrift/exact-json.ts'
import { type Exceptions, holdfastStep } from '../../../primitives/thrift/idl.ts'
import { pem, token } from '../../../primitives/thrift/secret-options.ts'
import { remoteCallEntries } from '../call-options.ts'
import { isOutOfOrderCode, type RefusalDetails } from '../errors.ts'
import type { CallStepOptions } from '../http/call-step.ts'
import { invalidCall } from '../http/wire.ts'
import type { StepOutcome } from '../participant.ts'
import { describeStepCall, isForward } from '../step.ts'
import { sendThriftCall } from './send.ts'
import { type ParsedThriftTarget, parseThriftTarget } from './target.ts'

export interface CallThriftStepOptions<Result> extends Omit<CallStepOptions<Result>, 'headers' | 'fetch'> {
  /** The secret token that the participant requires. Default: none. */
  readonly token?: string | undefined
  /** TLS settings. Allowed only with a `thrifts://` URL. Default: the settings of Node. */
  readonly tls?: ThriftClientTls | undefined
}

const Options = v.object({
  ...remoteCallEntries,
  token: v.optional(token(1)),
  tls: v.optional(
    v.object(
      {
        ca: v.optional(pem),
        cert: v.optional(pem),
        key: v.optional(pem),
        servername: v.optional(storedName(253)),
      },
      'must be an object',
    ),
  ),
} satisfies EntriesOf<CallThriftStepOptions<unknown>>)
export const TlsOption = v.pick(Options, ['tls'])

/**
 * Calls one phase of a step at `thrift://HOST:PORT/ACTION`, or with TLS at `thrifts://`. Makes one attempt.
 * It uses ThriftPy's default transport (buffered), unless the URL ends with `?transport=framed`.
 * @throws the same errors as `callStep`. If the connection is lost or `timeoutMs` passes after the request
 * was sent, STEP_UNANSWERED has the outcome `unknown`.
 * @example
 * ```ts
 * await s.step('charge', ({ caller, step, epoch, signal }) =>
 *   callThriftStep('thrift://accounts:9091/pay', { saga: caller, step, phase: 'do', epoch, signal }),
 * )
 * ```
 */
export async function callThriftStep<Result = unknown>(
  url: string | URL,
  options: CallThriftStepOptions<Result>,
): Promise<StepOutcome<Result>> {
  const resolved = resolveOptions('callThriftStep', Options, options)
  const target = parseThriftTarget(url, resolved.tls)
  const subject = describeStepCall(resolved)
  const { saga, step, phase, epoch, input, token } = resolved
  const inputJson = encodeJson(`input of ${subject}`, input, 100_000_000)
  const applied = resolved.applied || undefined
  const call = { action: target.action, saga, step, phase, epoch, inputJson, applied }
  const reply = await sendThriftCall(target, holdfastStep, { call, token }, { ...resolved, subject })
  if (reply.success === undefined) throw errorOf(subject, target, resolved.epoch, reply)
  const { resultJson, repeated } = reply.success
  const kind = repeated ? 'repeated' : 'done'
  try {
    // The saga ignores the result of a compensation or confirmation, so do not validate that result.
    if (!isForward(resolved.phase)) return { kind, result: JSON.parse(resultJson) ?? undefined }
    const result = reviveResult(parseExactJson('result', resultJson))
    if (options.schema === undefined) return { kind, result: (result ?? undefined) as Result | undefined }
    return { kind, result: await checkSchema('result', options.schema, result) }
  } catch (cause) {
    throw new HoldfastError('STEP_ANSWER_INVALID', { subject: subject, reason: messageOf(cause) }, { cause })
  }
}

function errorOf(subject: string, { label }: ParsedThriftTarget, epoch: bigint, reply: Exceptions): Error {
  const { refused, stale, conflict, invalid, unauthorized, unavailable } = reply
  if (refused) {
    const reason = isName('', refused.reason) === true ? refused.reason : 'refused'
    return new HoldfastError('STEP_REFUSED', {
      reason,
      message: `${subject}: ${refused.message ?? reason}`,
      ...detailsOf(refused.detailsJson),
    })
  }
  if (stale)
    return new HoldfastError('STALE_EPOCH', {
      subject: subject,
      presented: epoch,
      current: stale.currentEpoch,
    })
  if (isOutOfOrderCode(conflict?.code)) return new HoldfastError(conflict.code, { subject: subject })
  if (invalid) return invalidCall(`${subject}: ${invalid.message}`)
  if (unauthorized) {
    const details = { subject: subject, reason: `${label} rejected the token`, isUnavailable: false }
    return new HoldfastError('STEP_UNANSWERED', details, { outcome: 'not-applied' })
  }
  return new HoldfastError('STEP_UNANSWERED', {
    subject: subject,
    reason: unavailable ? `${label} is unavailable` : `${label} failed; its log has the cause`,
    isUnavailable: unavailable !== undefined,
    retryAfterMs: unavailable?.retryAfterMs,
  })
}

/** Parses the details of a refusal. Ignores malformed details, so that the refusal still reaches the saga. */
function detailsOf(json = 'null'): { details?: RefusalDetails } {
  try {
    const details: unknown = JSON.parse(json)
    return typeof details === 'object' && details !== null && !Array.isArray(details)
      ? { details: details as RefusalDetails }
      : {}
  } catch {
    return {}
  }
}
