import { anySignal, throwIfAborted } from '../../core/abort.ts'
import {
  checkArguments,
  checkOptions,
  isCount,
  isDuration,
  isObject,
  isSchema,
  isUrl,
} from '../../core/arguments.ts'
import { systemClock } from '../../core/clock.ts'
import { HoldfastError } from '../../core/errors.ts'
import { encodeJson } from '../../core/json.ts'
import { checkSchema, type StandardSchemaV1 } from '../../core/standard-schema.ts'
import { isOutOfOrderCode, type RefusalDetails } from '../errors.ts'
import type { StepOutcome } from '../participant.ts'
import { describeStepCall, type StepCall, stepChecks } from '../step.ts'
import { retryAfterMs } from './retry-after.ts'
import { invalidCall, STEP_HEADERS, type StepErrorBody, stepHeaders } from './wire.ts'

export interface CallStepOptions<Result> extends StepCall {
  /** Sent as JSON. Default null. */
  readonly input?: unknown
  /** Checks the result, and gives it its type. */
  readonly schema?: StandardSchemaV1<unknown, Result>
  readonly signal?: AbortSignal
  /** Bound of the whole call. Default 30 000. */
  readonly timeoutMs?: number
  /** Sent as well: authorization, tracing. */
  readonly headers?: Readonly<Record<string, string>>
  readonly fetch?: typeof fetch
  /** The largest answer that is read. Default 2 000 000. */
  readonly limitBytes?: number
}

/**
 * Calls one phase of a step over HTTP. Makes one attempt; it is safe to retry with the same options.
 *
 * @throws STEP_REFUSED, STEP_UNDONE, STEP_CONFIRMED, STEP_NOT_TRIED, STALE_EPOCH or STEP_INVALID if the
 * participant responds with that code
 * @throws STEP_UNANSWERED if no response arrives, or if the response reports any other error
 * @throws STEP_ANSWER_INVALID (outcome `applied`) if the result is missing or does not match `schema`
 * @throws the reason of `signal` if it was aborted before the request was sent
 */
export async function callStep<Result = unknown>(
  url: string | URL,
  options: CallStepOptions<Result>,
): Promise<StepOutcome<Result>> {
  checkArguments('callStep', isUrl('url', url), isObject('options', options))
  const {
    input = null,
    schema,
    signal,
    timeoutMs = 30_000,
    headers,
    limitBytes = 2_000_000,
    ...call
  } = options
  const { fetch: send = globalThis.fetch, saga, step, phase, epoch } = call
  checkOptions(
    'callStep',
    options,
    [
      'saga',
      'step',
      'phase',
      'epoch',
      'input',
      'schema',
      'signal',
      'timeoutMs',
      'headers',
      'fetch',
      'limitBytes',
    ],
    [
      ...stepChecks(call),
      schema === undefined || isSchema('schema', schema),
      isDuration('timeoutMs', timeoutMs),
      isCount('limitBytes', limitBytes, 1, 1_000_000_000),
    ],
  )
  const what = describeStepCall({ saga, step, phase, epoch })
  const body = encodeJson(`input of ${what}`, input, 100_000_000)
  throwIfAborted(signal)
  let response: Response
  let text: string
  try {
    response = await send(url, {
      method: 'POST',
      headers: {
        ...headers,
        ...stepHeaders(call),
        'content-type': 'application/json',
        accept: 'application/json',
      },
      body,
      redirect: 'error',
      signal: anySignal(signal, AbortSignal.timeout(timeoutMs)) as AbortSignal,
    })
    text = await readText(response, limitBytes)
  } catch (cause) {
    throw unanswered(what, url, cause)
  }
  const parsed = parse(text)
  if (response.status !== 200)
    throw errorOf(what, url, call, response, parsed as Partial<StepErrorBody> | undefined)
  if (typeof parsed !== 'object' || parsed === null || !('result' in parsed))
    throw new HoldfastError('STEP_ANSWER_INVALID', { subject: what, reason: 'the field "result" is missing' })
  const repeated = response.headers.get(STEP_HEADERS.repeated) === 'true'
  const result = (parsed.result ?? undefined) as Result | undefined
  if (schema === undefined || (phase !== 'do' && phase !== 'try'))
    return { kind: repeated ? 'repeated' : 'done', result }
  try {
    return {
      kind: repeated ? 'repeated' : 'done',
      result: await checkSchema(`result of ${what}`, schema, parsed.result),
    }
  } catch (cause) {
    throw new HoldfastError(
      'STEP_ANSWER_INVALID',
      { subject: what, reason: (cause as Error).message },
      { cause },
    )
  }
}

/** Errors of connections that were never made. */
const NOT_CONNECTED: ReadonlySet<unknown> = new Set([
  'ECONNREFUSED',
  'ENOTFOUND',
  'EAI_AGAIN',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'UND_ERR_CONNECT_TIMEOUT',
])

function unanswered(what: string, url: string | URL, cause: unknown): Error {
  // `fetch` hides the reason in the cause. For several addresses of one host, that is an AggregateError without a message.
  const reason = ((cause as Error).cause ?? cause) as Error & { code?: unknown; syscall?: unknown }
  const isUnavailable = NOT_CONNECTED.has(reason.code)
  const text = reason.message || String(reason.code ?? reason.name)
  // A host can also become unreachable after the request was sent.
  const isUnsent = isUnavailable && reason.syscall !== 'read' && reason.syscall !== 'write'
  return new HoldfastError(
    'STEP_UNANSWERED',
    { subject: what, reason: `no answer from ${addressOf(url)}: ${text}`, isUnavailable },
    { cause, outcome: isUnsent ? 'not-applied' : 'unknown' },
  )
}

/** Without the query, which may contain secrets. */
function addressOf(url: string | URL): string {
  const { origin, pathname } = new URL(url)
  return `${origin}${pathname}`
}

async function readText(response: Response, limitBytes: number): Promise<string> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of (response.body ?? []) as AsyncIterable<Uint8Array>) {
    bytes += chunk.byteLength
    if (bytes > limitBytes) throw new Error(`the answer has more than ${limitBytes} bytes`)
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString('utf8')
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** The status decides what may be done next; the code says more where it is known. */
function errorOf(
  what: string,
  url: string | URL,
  call: StepCall,
  response: Response,
  body: Partial<StepErrorBody> | undefined,
): Error {
  const { status } = response
  const error = typeof body?.error === 'object' && body.error !== null ? body.error : undefined
  if (status === 409 && error?.code === 'STEP_REFUSED') {
    const { reason, message, details } = error
    return new HoldfastError('STEP_REFUSED', {
      reason: typeof reason === 'string' ? reason : 'refused',
      message: `${what}: ${message}`,
      ...(typeof details === 'object' && details !== null ? { details: details as RefusalDetails } : {}),
    })
  }
  if (status === 410 && isOutOfOrderCode(error?.code)) return new HoldfastError(error.code, { subject: what })
  if (status === 412 && error?.code === 'STALE_EPOCH') {
    const { currentEpoch } = error
    const current = /^\d{1,19}$/.test(currentEpoch ?? '') ? BigInt(currentEpoch as string) : undefined
    return new HoldfastError('STALE_EPOCH', { subject: what, presented: call.epoch, current })
  }
  const isRejection = status >= 400 && status < 500 && status !== 408 && status !== 429
  // Without a code of the participant, the answer can come from a proxy, for example while the service is being deployed.
  if (isRejection && error?.code === 'STEP_INVALID')
    return invalidCall(`${what}: ${error.message ?? `the participant answered ${status}`}`, { status })
  return new HoldfastError('STEP_UNANSWERED', {
    subject: what,
    reason: `${addressOf(url)} answered ${status}`,
    status,
    isUnavailable: [429, 502, 503, 504].includes(status),
    retryAfterMs: retryAfterMs(response.headers, systemClock.now()),
  })
}
