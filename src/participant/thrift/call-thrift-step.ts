import * as v from 'valibot'
import { orAbort, throwIfAborted } from '../../core/abort.ts'
import { isName, isSchema, isToken } from '../../core/arguments.ts'
import { systemClock } from '../../core/clock.ts'
import { HoldfastError } from '../../core/errors.ts'
import { encodeJson } from '../../core/json.ts'
import {
  abortSignal,
  count,
  durationMs,
  type EntriesOf,
  oneOf,
  resolveOptions,
  storedName,
  valueThat,
} from '../../core/option-schemas.ts'
import { checkSchema } from '../../core/standard-schema.ts'
import { messageOf } from '../../core/thrown.ts'
import { within } from '../../core/timer.ts'
import type { ThriftValueOf } from '../../thrift/binary.ts'
import type { ClientConnection, ThriftClientTls } from '../../thrift/client-connection.ts'
import { parseExactJson } from '../../thrift/exact-json.ts'
import { type Exceptions, holdfastStep } from '../../thrift/idl.ts'
import { returnConnection, takeConnection } from '../../thrift/pool.ts'
import { pem, token } from '../../thrift/secret-options.ts'
import { isOutOfOrderCode, type RefusalDetails } from '../errors.ts'
import type { CallStepOptions } from '../http/call-step.ts'
import { invalidCall } from '../http/wire.ts'
import type { StepOutcome } from '../participant.ts'
import { describeStepCall, isForward, SAGA_MAX, STEP_MAX, STEP_PHASES } from '../step.ts'
import { type ParsedThriftTarget, targetOf } from './target.ts'

export interface CallThriftStepOptions<Result> extends Omit<CallStepOptions<Result>, 'headers' | 'fetch'> {
  /** The participant's token. */
  readonly token?: string | undefined
  /** For a `thrifts://` URL. */
  readonly tls?: ThriftClientTls | undefined
}

const Options = v.object({
  saga: storedName(SAGA_MAX),
  step: storedName(STEP_MAX),
  phase: oneOf(...STEP_PHASES),
  epoch: valueThat<bigint>('a bigint from 0 to 2^63 - 1', (value) => isToken('', value) === true),
  input: v.optional(v.unknown(), null),
  schema: v.optional(valueThat('a Standard Schema', (value) => isSchema('', value) === true)),
  signal: v.optional(abortSignal),
  timeoutMs: v.optional(durationMs(), 30_000),
  limitBytes: v.optional(count(1, 1_000_000_000), 2_000_000),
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

/**
 * Calls one phase of a step at `thrift://HOST:PORT/ACTION`, or with TLS at `thrifts://`. Makes one attempt.
 * @throws the errors of `callStep`. STEP_UNANSWERED has the outcome `unknown` if the request was sent and the connection was
 * lost or `timeoutMs` has passed.
 */
export async function callThriftStep<Result = unknown>(
  url: string | URL,
  options: CallThriftStepOptions<Result>,
): Promise<StepOutcome<Result>> {
  const resolved = resolveOptions('callThriftStep', Options, options)
  const target = targetOf(url, resolved.tls)
  const what = describeStepCall(resolved)
  const reply = await send(what, target, resolved)
  if (reply.success === undefined) throw errorOf(what, target, resolved.epoch, reply)
  const { resultJson, repeated } = reply.success
  const kind = repeated ? 'repeated' : 'done'
  try {
    // A compensation must not fail because of a result that the saga does not use.
    if (!isForward(resolved.phase)) return { kind, result: JSON.parse(resultJson) ?? undefined }
    const result = parseExactJson('result', resultJson)
    if (options.schema === undefined) return { kind, result: (result ?? undefined) as Result | undefined }
    return { kind, result: await checkSchema('result', options.schema, result) }
  } catch (cause) {
    throw new HoldfastError('STEP_ANSWER_INVALID', { subject: what, reason: messageOf(cause) }, { cause })
  }
}

async function send(
  what: string,
  target: ParsedThriftTarget,
  options: v.InferOutput<typeof Options>,
): Promise<ThriftValueOf<typeof holdfastStep.reply>> {
  const { saga, step, phase, epoch, input, token, signal, timeoutMs, limitBytes } = options
  const inputJson = encodeJson(`input of ${what}`, input, 100_000_000)
  const call = { action: target.action, saga, step, phase, epoch, inputJson }
  throwIfAborted(signal)
  let connection: ClientConnection | undefined
  let isSent = false
  try {
    const taken = takeConnection(target)
    connection = taken
    const calling = taken.opened.then(() => {
      isSent = true
      return taken.call(holdfastStep, { call, token }, limitBytes)
    })
    const reply = await orAbort(within(systemClock, timeoutMs, calling), signal)
    returnConnection(target, taken)
    return reply
  } catch (cause) {
    connection?.close()
    if (!isSent) throwIfAborted(signal)
    const { code, message } = (cause ?? {}) as { code?: string; message?: string }
    const reason = `no answer from ${target.label}: ${message || code || 'aborted'}`
    // An error without a code is a timeout. Waiting does not fix other errors, such as a wrong certificate.
    const isUnavailable = !isSent && (code === undefined || AWAY.has(code))
    throw new HoldfastError(
      'STEP_UNANSWERED',
      { subject: what, reason, isUnavailable },
      { cause, outcome: isSent ? 'unknown' : 'not-applied' },
    )
  }
}

const AWAY: ReadonlySet<string> = new Set([
  'ECONNREFUSED',
  'ENOTFOUND',
  'EAI_AGAIN',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'ETIMEDOUT',
])

function errorOf(what: string, { label }: ParsedThriftTarget, epoch: bigint, reply: Exceptions): Error {
  const { refused, stale, conflict, invalid, unauthorized, unavailable } = reply
  if (refused) {
    const reason = isName('', refused.reason) === true ? refused.reason : 'refused'
    return new HoldfastError('STEP_REFUSED', {
      reason,
      message: `${what}: ${refused.message ?? reason}`,
      ...detailsOf(refused.detailsJson),
    })
  }
  if (stale)
    return new HoldfastError('STALE_EPOCH', { subject: what, presented: epoch, current: stale.currentEpoch })
  if (isOutOfOrderCode(conflict?.code)) return new HoldfastError(conflict.code, { subject: what })
  if (invalid) return invalidCall(`${what}: ${invalid.message}`)
  if (unauthorized) {
    const details = { subject: what, reason: `${label} rejected the token`, isUnavailable: false }
    return new HoldfastError('STEP_UNANSWERED', details, { outcome: 'not-applied' })
  }
  return new HoldfastError('STEP_UNANSWERED', {
    subject: what,
    reason: unavailable ? `${label} is unavailable` : `${label} failed; its log has the cause`,
    isUnavailable: unavailable !== undefined,
    retryAfterMs: unavailable?.retryAfterMs,
  })
}

/** A refusal with unreadable details is still a refusal. */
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
