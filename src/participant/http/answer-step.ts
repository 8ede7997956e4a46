import { channels } from '../../core/diagnostics/channels.ts'
import { type Log, type Logger, toLog } from '../../core/diagnostics/log.ts'
import { HoldfastError, isHoldfastError, type PayloadIssue } from '../../core/errors/errors.ts'
import { hasUnsafeInteger, quoteRoundedIntegers } from '../../core/text/large-integers.ts'
import type { Stored } from '../../core/validation/codec.ts'
import { encodeResult, TAGGED } from '../../core/validation/codec.ts'
import { WOULD_BE_ROUNDED } from '../../core/validation/foreign-json.ts'
import { isUnread, readBody, sentEmpty, wasParsed } from '../../core/validation/read-body.ts'
import { checkSchema, type StandardSchemaV1 } from '../../core/validation/standard-schema.ts'
import { type Evidence, LostConnections } from '../../primitives/callback/blame.ts'
import { runForRequest } from '../../primitives/callback/run-application-code.ts'
import { applicationTx } from '../../store/orm/application-tx.ts'
import type { Isolation } from '../../store/sql/dialect.ts'
import type { BegunTransaction } from '../../store/store.ts'
import { isAnswer } from '../errors.ts'
import { isOutage } from '../outage.ts'
import type { Participant, StepContext } from '../participant.ts'
import { isForward, type StepCall } from '../step.ts'
import { answerOfError, invalidCall, readStepHeaders, STEP_HEADERS } from './wire.ts'

/** Runs one phase of a step. The handler must make all its changes through `tx`. */
export type StepHandler<Input, Tx = BegunTransaction, Result = unknown, Forward = undefined> = (
  tx: Tx,
  input: Input,
  context: StepContext<Forward>,
) => Result | PromiseLike<Result>

/**
 * One step as an HTTP endpoint. Define `do` with an optional `compensate`, or `try`, `confirm` and `cancel`.
 *
 * `confirm` and `cancel` have their own inputs, which are not validated.
 */
export interface HttpStep<Input = unknown, Tx = BegunTransaction, Result = unknown> {
  /**
   * If set, the endpoint serves only the step with this name. A call for any other step is rejected, and its
   * saga keeps retrying until a deploy adds a handler for it. Default: any name.
   */
  readonly step?: string
  /** Validates the input of `do` and `try`. Invalid input is rejected with STEP_INVALID. Default: none. */
  readonly schema?: StandardSchemaV1<unknown, Input>
  /** Performs the step. Required, unless you define `try`. */
  readonly do?: StepHandler<Input, Tx, Result>
  /**
   * Undoes `do`. Take amounts from `context.forward`, the result of `do`, because a deploy may have changed the
   * schema. The input is the current schema's output, or the raw input if the schema now rejects it. Default: none.
   */
  readonly compensate?: StepHandler<unknown, Tx, unknown, Stored<NoInfer<Result>>>
  /** Makes a reservation, in place of `do`. */
  readonly try?: StepHandler<Input, Tx, Result>
  /** Makes the reservation final. Define it together with `try`. */
  readonly confirm?: StepHandler<unknown, Tx, unknown, Stored<NoInfer<Result>>>
  /** Releases the reservation. Define it together with `try`. */
  readonly cancel?: StepHandler<unknown, Tx, unknown, Stored<NoInfer<Result>>>
  /** The maximum size of a request body. Default 1,000,000. */
  readonly maxPayloadBytes?: number
  /**
   * How long a call is remembered. After that, a duplicate runs again and a compensation has no effect. Set it
   * above the duration of the longest saga that calls this step. Default: 30 days.
   */
  readonly retentionMs?: number
  /** The timeout for the transaction. Default 10,000. */
  readonly timeoutMs?: number
  /** The isolation level of every phase, including `compensate`. Default: the database's level. */
  readonly isolation?: Isolation | undefined
}

/**
 * Returns a route that reads the headers, runs the phase through the barrier, and responds. It never rejects.
 * `log` receives the errors that cause 5xx responses, which do not reveal these errors to the caller.
 */
export function stepRoute<Input, Tx = BegunTransaction, Result = unknown>(
  participant: Participant,
  given: HttpStep<Input, Tx, Result>,
  log?: Logger,
): (request: Request) => Promise<Response> {
  const step = given as HttpStep
  const losses = new LostConnections()
  return async (request) => {
    const evidence: Evidence = { hasBegun: false }
    let call: StepCall | undefined
    try {
      call = readCall(request)
      const { kind, result = null } = await traceCall(call, request, (traced) =>
        performCall(participant, step, traced, request, evidence, toLog(log)),
      )
      const body = `{"result":${encodeResult('the result', result, Number.POSITIVE_INFINITY)}}`
      return respond(200, body, {
        [TAGGED.header]: TAGGED.value,
        ...(kind !== 'done' && { [STEP_HEADERS.repeated]: 'true' }),
      })
    } catch (error) {
      const named = { saga: call?.saga, step: call?.step, phase: call?.phase }
      const answer = answerOfError(error, isOutage(error, evidence, losses, JSON.stringify(named)))
      if (answer.status >= 500) toLog(log).error('a step failed', { ...named, error })
      return respondWithError(answer)
    }
  }
}

function respondWithError({ status, body, retryAfterS }: ReturnType<typeof answerOfError>): Response {
  const headers: Record<string, string> = retryAfterS === undefined ? {} : { 'retry-after': `${retryAfterS}` }
  if (status === 405) headers.allow = 'POST'
  return respond(status, JSON.stringify(body), headers)
}

function readCall(request: Request): StepCall {
  if (request.method !== 'POST') throw invalidCall('the method must be POST', { status: 405 })
  return readStepHeaders((name) => request.headers.get(name) ?? undefined)
}

function traceCall<T>(call: StepCall, request: Request, run: (call: StepCall) => T): T {
  const { saga, step, phase } = call
  const header = (name: string) => request.headers.get(name) ?? undefined
  return channels.participant.trace({ saga, step, phase, header }, () => run(call))
}

async function performCall(
  participant: Participant,
  step: HttpStep,
  call: StepCall,
  request: Request,
  evidence: Evidence,
  log: Log,
) {
  if (step.step !== undefined && step.step !== call.step) {
    throw new HoldfastError('HANDLER_MISSING', {
      reason: `this endpoint serves only the step "${step.step}"`,
    })
  }
  const handler = step[call.phase]
  if (handler === undefined) {
    throw new HoldfastError('HANDLER_MISSING', {
      reason: `this step does not have the phase "${call.phase}"`,
    })
  }
  const body = await readWholeBody(step, request)
  function parse(): unknown {
    const input = parseBody(body, request)
    if (isForward(call.phase)) refuseRounding(body, request)
    return input
  }
  const prepare = () => prepareInput(step, call, parse, log)
  // Invalid input is rejected before a transaction begins. The handler may change its input, so a rerun
  // parses the body again. Copying the first result would not work, because the schema can return instances
  // of classes.
  const first = await prepare()
  let runs = 0
  return runForRequest(
    participant.store,
    step.timeoutMs ?? 10_000,
    (supervisor) =>
      participant.transaction(
        call,
        (tx, context) =>
          supervisor
            .call([tx], async () => {
              // Checked only now, because a step that was rejected for this input has nothing to compensate.
              if (!isForward(call.phase)) refuseRounding(body, request)
              const takeInput = ++runs === 1 ? first : await prepare()
              return handler(applicationTx(tx), takeInput(), context as StepContext<never>)
            })
            .catch(disownAnswer),
        { ...supervisor.limits, isolation: step.isolation },
      ),
    evidence,
  )
}

/**
 * Turns a refusal from a nested `callStep` into an ordinary failure, because it does not prove that this step had no
 * effect.
 */
function disownAnswer(error: unknown): never {
  if (!isHoldfastError(error, 'STEP_REFUSED') || !isAnswer(error)) throw error
  throw new Error('another step was refused; to refuse this one, throw your own STEP_REFUSED', {
    cause: error,
  })
}

async function readWholeBody(
  { maxPayloadBytes = 1_000_000 }: HttpStep,
  request: Request,
): Promise<Uint8Array> {
  const unread = isUnread(request)
  if (unread !== true) throw invalidCall(unread)
  const body = await readBody(request, maxPayloadBytes).catch((cause: unknown) => {
    throw invalidCall('cannot read the body', { cause })
  })
  if (body === undefined)
    throw invalidCall(`the body has more than ${maxPayloadBytes} bytes`, { status: 413 })
  return body
}

/**
 * Runs the schema, and returns a function that provides the handler's input. For a compensation, a schema
 * error is reported only when that function is called, because its input does not matter if the barrier finds
 * nothing to undo.
 */
async function prepareInput(
  { schema }: HttpStep,
  call: StepCall,
  parse: () => unknown,
  log: Log,
): Promise<() => unknown> {
  const raw = parse()
  if (schema === undefined || call.phase === 'confirm' || call.phase === 'cancel') return () => raw
  try {
    const input = await checkSchema('input of the step', schema, raw)
    return () => input
  } catch (error) {
    if (!isForward(call.phase))
      return () => {
        reportSchemaError(call, error, log)
        return parse()
      }
    if (!isHoldfastError(error, 'PAYLOAD_INVALID')) throw error
    const { issues } = error.details
    throw invalidCall(`the input does not match the schema: ${describeIssues(issues)}`, {
      issues,
      cause: error,
    })
  }
}

/**
 * Handles a schema error in a compensation. Invalid input is only logged, because it must not block a refund.
 * Any other error is wrapped, so that the saga retries regardless of the error's code.
 */
function reportSchemaError({ saga, step }: StepCall, error: unknown, log: Log): void {
  if (!isHoldfastError(error, 'PAYLOAD_INVALID'))
    throw new Error('the schema of the step failed', { cause: error })
  const issues = describeIssues(error.details.issues)
  log.warn('the input of a compensation no longer matches the schema; compensating with the raw input', {
    saga,
    step,
    issues,
  })
}

const SHOWN_ISSUES_MAX = 5

/** The message of an issue describes the type of the value, and never quotes the value. */
function describeIssues(issues: readonly PayloadIssue[]): string {
  const shown = issues.slice(0, SHOWN_ISSUES_MAX).map(({ path, message }) => `${path}: ${message}`)
  if (issues.length > shown.length) shown.push(`and ${issues.length - shown.length} more`)
  return shown.join('; ')
}

/**
 * Parses the request body strictly, because a step commits only once. If it ran with incomplete input, a
 * retry with the full input would be skipped as a duplicate.
 */
function parseBody(body: Uint8Array, request: Request): unknown {
  const { headers } = request
  if (body.byteLength < Number(headers.get('content-length')) && !headers.has('content-encoding'))
    throw invalidCall('the body was cut off: it is shorter than its Content-Length')
  if (body.byteLength === 0 || sentEmpty.has(request))
    throw invalidCall('the body is empty; send null for a step without an input')
  const contentType = headers.get('content-type')
  if (contentType !== null && !/^application\/(?:[\w.-]+\+)?json\b/i.test(contentType.trim()))
    throw invalidCall('the content type must be application/json', { status: 415 })
  try {
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(body))
  } catch (cause) {
    throw invalidCall('the body is not valid JSON', { cause })
  }
}

/** After a body parser, the original digits are gone, so any integer beyond 2^53 may have been rounded. */
function refuseRounding(body: Uint8Array, request: Request): void {
  const json = new TextDecoder().decode(body)
  if (wasParsed.has(request) && hasUnsafeInteger(json))
    throw invalidCall(
      'a body parser may have rounded an integer beyond 2^53; send it as a string, or mount this route without the parser',
    )
  if (quoteRoundedIntegers(json) !== json) throw invalidCall(WOULD_BE_ROUNDED)
}

function respond(status: number, body: string, headers: Readonly<Record<string, string>>): Response {
  return new Response(body, {
    status,
    headers: { 'content-type': 'application/json; charset=utf-8', 'cache-control': 'no-store', ...headers },
  })
}
