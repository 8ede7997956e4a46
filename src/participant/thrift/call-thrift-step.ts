import * as v from 'valibot'
import { encodeTrace } from '../../core/context/trace.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { parseKeepingDigits } from '../../core/validation/foreign-json.ts'
import { encodeJson, parseJsonOr } from '../../core/validation/json.ts'
import { type EntriesOf, resolveOptions, storedName } from '../../core/validation/option-schemas.ts'
import { type Credentials, credentialsOption, resolveCredentials } from '../../primitives/http/credentials.ts'
import type { ThriftClientTls } from '../../primitives/thrift/client-connection.ts'
import { type Exceptions, holdfastStep } from '../../primitives/thrift/idl.ts'
import { pem, token } from '../../primitives/thrift/secret-options.ts'
import { remoteCallEntries } from '../call-options.ts'
import { isOutOfOrderCode } from '../errors.ts'
import type { CallStepOptions } from '../http/call-step.ts'
import { invalidCall } from '../http/wire.ts'
import { outgoingTrace } from '../outgoing-trace.ts'
import type { StepOutcome } from '../participant.ts'
import { sendDistinct } from '../repeated-calls.ts'
import { describeStepCall } from '../step.ts'
import { decodeAnswer, refusalFrom, type StepAnswer } from '../step-answer.ts'
import { notCalled, thriftFailure } from '../unanswered.ts'
import { sendThriftCall } from './send.ts'
import { type ParsedThriftTarget, parseThriftTarget } from './target.ts'

export interface CallThriftStepOptions<Result> extends Omit<CallStepOptions<Result>, 'headers' | 'fetch'> {
  /**
   * The secret token that the participant requires, or a function that returns it, like the `headers` of
   * `callStep`. Default: none.
   */
  readonly token?: Credentials<string> | undefined
  /** TLS settings. Allowed only with a `thrifts://` URL. Default: the settings of Node. */
  readonly tls?: ThriftClientTls | undefined
}

/** The token of an identity provider can be much longer than a shared secret. */
const Token = token(1, 16_000)

const Options = v.object({
  ...remoteCallEntries,
  token: credentialsOption(Token),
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
 * For a multiplexed server, add `service=NAME` to the query.
 *
 * If the participant cannot be reached, lacks the step or rejects the token, or the TLS handshake fails, a
 * saga retries without counting the attempt. So it does after `Unavailable`, whose outcome is unknown. After
 * a timeout, a lost connection, an unreadable reply or `Failed`, it retries, and finally compensates this
 * step too. `Refused` and `Invalid` are not retried.
 *
 * A connection is only reused during its first 500 ms, because some servers serve one connection per worker.
 * Each new TLS connection costs a handshake and a call of `holdfastProbe`, because a proxy completes the
 * handshake even while the service is down.
 *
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
  const inputJson = encodeJson('input of the step', resolved.input, 100_000_000)
  const answer = await sendDistinct('callThriftStep', { url, call: resolved, inputJson }, () =>
    sendThriftStep(url, inputJson, resolved),
  )
  return decodeAnswer(resolved, answer, options.schema)
}

/** Like `callThriftStep`, with the input and the result as JSON text. */
export async function sendThriftStep(
  url: string | URL,
  inputJson: string,
  resolved: Omit<v.InferOutput<typeof Options>, 'input'>,
): Promise<StepAnswer> {
  const target = parseThriftTarget(url, resolved.tls)
  const subject = describeStepCall(resolved)
  const { saga, step, phase, epoch } = resolved
  const { value: token, timeoutMs } = await resolveCredentials(
    'token',
    resolved.token,
    Token,
    resolved,
    (...problem) => notCalled(subject, ...problem),
  )
  const applied = resolved.applied || undefined
  const traceJson = encodeTrace(outgoingTrace()) ?? undefined
  const call = { action: target.action, saga, step, phase, epoch, inputJson, applied, traceJson }
  const reply = await sendThriftCall(
    target,
    holdfastStep,
    { call, token },
    { ...resolved, subject, timeoutMs },
  )
  if (reply.success === undefined || parseJsonOr(reply.success.resultJson, undefined) === undefined)
    throw errorOf(subject, target, resolved.epoch, reply)
  return { ...reply.success, isTagged: false }
}

function errorOf(subject: string, { label }: ParsedThriftTarget, epoch: bigint, reply: Exceptions): Error {
  const { refused, stale, conflict, invalid } = reply
  if (refused) return refusalFrom({ ...refused, details: parseKeepingDigits(refused.detailsJson ?? '') })
  if (stale)
    return new HoldfastError('STALE_EPOCH', {
      subject: label,
      presented: epoch,
      current: stale.currentEpoch,
    })
  if (isOutOfOrderCode(conflict?.code)) return new HoldfastError(conflict.code, { subject })
  if (invalid) return invalidCall(invalid.message)
  return thriftFailure(subject, label, reply)
}
