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
import { HoldfastError, OlderError } from '../../core/errors.ts'
import { encodeJson } from '../../core/json.ts'
import { checkSchema, type StandardSchemaV1 } from '../../core/standard-schema.ts'
import {
  type RefusalDetails,
  StepConfirmedError,
  StepNotTriedError,
  StepRefusedError,
  StepUndoneError,
} from '../errors.ts'
import type { StepOutcome } from '../participant.ts'
import { describeStepCall, type StepCall, stepChecks } from '../step.ts'
import { retryAfterMs } from './retry-after.ts'
import { STEP_HEADERS, type StepErrorBody, StepInvalidError, stepHeaders } from './wire.ts'

/** No usable answer arrived. Unless the request was never sent, it is unknown whether the step ran. A retry does no harm. */
export class StepUnansweredError extends OlderError {
  static {
    this.prototype.name = 'StepUnansweredError'
  }
  readonly code = 'STEP_UNANSWERED'
  /** `not-applied` if no connection was made. */
  readonly outcome: 'unknown' | 'not-applied'
  readonly status: number | undefined
  /** How long the participant asks the caller to wait. */
  readonly retryAfterMs: number | undefined
  /** The participant is away or overloaded, which says nothing about the call. A saga waits without using up its attempts. */
  readonly isUnavailable: boolean

  constructor(
    message: string,
    options: {
      status?: number | undefined
      retryAfterMs?: number | undefined
      cause?: unknown
      outcome?: 'not-applied'
      isUnavailable?: boolean
    } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.status = options.status
    this.retryAfterMs = options.retryAfterMs
    this.outcome = options.outcome ?? 'unknown'
    this.isUnavailable = options.isUnavailable ?? false
  }
}

/** The participant says that the step ran, and its answer does not fit: it is no JSON, or lacks a field. */
export class StepAnswerError extends OlderError {
  static {
    this.prototype.name = 'StepAnswerError'
  }
  readonly code = 'STEP_ANSWER_INVALID'
  readonly outcome = 'applied'
}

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
 * Calls one phase of a step at a URL. One attempt; repeat it as you like with the same call.
 *
 * @throws StepRefusedError, StepUndoneError, StepConfirmedError, StepNotTriedError, STALE_EPOCH, StepInvalidError as
 * the participant says; StepUnansweredError, outcome `unknown`, for no answer or a 5xx; StepAnswerError, outcome
 * `applied`, for a result that does not fit; the signal's reason when it was aborted before the call was sent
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
    throw new StepAnswerError(`${what}: the answer has no "result"`)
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
    throw new StepAnswerError(`${what}: the result does not fit: ${(cause as Error).message}`, { cause })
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

function unanswered(what: string, url: string | URL, cause: unknown): StepUnansweredError {
  // `fetch` hides the reason in the cause. For several addresses of one host, that is an AggregateError without a message.
  const reason = ((cause as Error).cause ?? cause) as Error & { code?: unknown; syscall?: unknown }
  const isUnavailable = NOT_CONNECTED.has(reason.code)
  const text = reason.message || String(reason.code ?? reason.name)
  return new StepUnansweredError(`${what}: no answer from ${addressOf(url)}: ${text}`, {
    cause,
    isUnavailable,
    // A host can also become unreachable after the request was sent.
    ...(isUnavailable &&
      reason.syscall !== 'read' &&
      reason.syscall !== 'write' && { outcome: 'not-applied' }),
  })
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
    return new StepRefusedError(typeof reason === 'string' ? reason : 'refused', {
      message: `${what}: ${message}`,
      ...(typeof details === 'object' && details !== null ? { details: details as RefusalDetails } : {}),
    })
  }
  if (status === 410) {
    if (error?.code === 'STEP_CONFIRMED') return new StepConfirmedError(what)
    if (error?.code === 'STEP_NOT_TRIED') return new StepNotTriedError(what)
    if (error?.code === 'STEP_UNDONE') return new StepUndoneError(what)
  }
  if (status === 412 && error?.code === 'STALE_EPOCH') {
    const { currentEpoch } = error
    const current = /^\d{1,19}$/.test(currentEpoch ?? '') ? BigInt(currentEpoch as string) : undefined
    return new HoldfastError('STALE_EPOCH', { subject: what, presented: call.epoch, current })
  }
  const isRejection = status >= 400 && status < 500 && status !== 408 && status !== 429
  // Without a code of the participant, the answer can come from a proxy, for example while the service is being deployed.
  if (isRejection && error?.code === 'STEP_INVALID')
    return new StepInvalidError(`${what}: ${error.message ?? `the participant answered ${status}`}`, {
      status,
    })
  return new StepUnansweredError(`${what}: ${addressOf(url)} answered ${status}`, {
    status,
    isUnavailable: [429, 502, 503, 504].includes(status),
    retryAfterMs: retryAfterMs(response.headers, systemClock.now()),
  })
}
