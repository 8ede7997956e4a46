import * as v from 'valibot'
import { type Logger, toLog } from '../../../core/diagnostics/log.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import { checkArguments, hasMethods, isObject } from '../../../core/validation/arguments.ts'
import {
  count,
  durationMs,
  type EntriesOf,
  functionOf,
  log,
  resolveOptions,
  storedName,
} from '../../../core/validation/option-schemas.ts'
import { checkSchema, type StandardSchemaV1 } from '../../../core/validation/standard-schema.ts'
import type { OwnTransaction } from '../../../store/index.ts'
import { standardSchemaOption } from '../call-options.ts'
import type { Participant, StepContext } from '../participant.ts'
import { isForward, STEP_MAX, STEP_PHASES, type StepPhase } from '../step.ts'
import { answerOfError, invalidCall, readStepHeaders, STEP_HEADERS } from './wire.ts'

/** Runs one phase of a step. The handler must make all its changes through `tx`. */
export type StepHandler<Input> = (tx: OwnTransaction, input: Input, context: StepContext) => Promise<unknown>

/**
 * One step as an HTTP endpoint. Define `do` with an optional `compensate`, or `try`, `confirm` and `cancel`.
 *
 * The input of `compensate`, `confirm` and `cancel` is not validated, because these calls must eventually
 * succeed.
 */
export interface HttpStep<Input = unknown> {
  /** If set, the endpoint rejects calls with any other step name. */
  readonly step?: string
  /** Validates the input of `do` and `try`. Invalid input is rejected with STEP_INVALID. */
  readonly schema?: StandardSchemaV1<unknown, Input>
  readonly do?: StepHandler<Input>
  readonly compensate?: StepHandler<unknown>
  readonly try?: StepHandler<Input>
  readonly confirm?: StepHandler<unknown>
  readonly cancel?: StepHandler<unknown>
  /** The maximum size of a request body. Default 1,000,000. */
  readonly maxPayloadBytes?: number
  /** The time limit for the transaction. Default 10,000. */
  readonly timeoutMs?: number
  /** Logs the errors that cause 5xx responses. The responses do not reveal these errors to the caller. */
  readonly log?: Logger
}

/** A request in a form that is independent of the web framework. The body is raw text or parsed JSON. */
export interface StepRequest {
  readonly method: string
  header(name: string): string | undefined
  readonly body: { readonly text: string } | { readonly json: unknown }
}

export interface StepAnswer {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

export const BODY_LIMIT_BYTES = 1_000_000

const Options = v.object({
  step: v.optional(storedName(STEP_MAX)),
  schema: v.optional(standardSchemaOption),
  do: v.optional(functionOf()),
  compensate: v.optional(functionOf()),
  try: v.optional(functionOf()),
  confirm: v.optional(functionOf()),
  cancel: v.optional(functionOf()),
  maxPayloadBytes: v.optional(count(1, 100_000_000)),
  timeoutMs: v.optional(durationMs()),
  log,
} satisfies EntriesOf<HttpStep>)

/** @throws CONFIG_INVALID */
export function checkHttpStep<Input>(participant: Participant, step: HttpStep<Input>): void {
  checkArguments(
    'http step',
    hasMethods('participant', participant, 'the result of createParticipant', 'run', 'transaction'),
    isObject('step', step),
  )
  resolveOptions('http step', Options, step)
  checkArguments(
    'http step',
    STEP_PHASES.some((phase) => step[phase] !== undefined) || 'a step must define "do" or "try"',
    step.compensate === undefined || step.do !== undefined || '"compensate" requires "do"',
    (step.try === undefined) === (step.confirm === undefined) || 'define "try" and "confirm" together',
    (step.try === undefined) === (step.cancel === undefined) || 'define "try" and "cancel" together',
  )
}

/**
 * Handles one request: reads the headers, runs the phase through the barrier, and returns the HTTP response.
 * Never rejects.
 */
export async function answerStep<Input>(
  participant: Participant,
  step: HttpStep<Input>,
  request: StepRequest,
): Promise<StepAnswer> {
  try {
    const { kind, result } = await performRequest(participant, step, request)
    return json(200, { result: result ?? null }, kind === 'done' ? {} : { [STEP_HEADERS.repeated]: 'true' })
  } catch (error) {
    return answerError(error, step.log)
  }
}

/** Returns the HTTP response for an error. Logs the error if the status is 5xx. */
export function answerError(error: unknown, log?: Logger): StepAnswer {
  const { status, body, retryAfterS } = answerOfError(error)
  if (status >= 500) toLog(log).error('a step failed', { error })
  const headers: Record<string, string> = retryAfterS === undefined ? {} : { 'retry-after': `${retryAfterS}` }
  if (status === 405) headers.allow = 'POST'
  return json(status, body, headers)
}

async function performRequest<Input>(participant: Participant, step: HttpStep<Input>, request: StepRequest) {
  if (request.method !== 'POST') throw invalidCall('the method must be POST', { status: 405 })
  const call = readStepHeaders((name) => request.header(name))
  if (step.step !== undefined && step.step !== call.step) {
    throw invalidCall(`this endpoint serves only the step "${step.step}"`, { status: 404 })
  }
  const handler = step[call.phase]
  if (handler === undefined) {
    throw invalidCall(`this step does not have the phase "${call.phase}"`, { status: 404 })
  }
  const input = await readInput(step, call.phase, request)
  return participant.transaction(call, (tx, context) => handler(tx, input as Input, context), {
    timeoutMs: step.timeoutMs ?? 10_000,
  })
}

async function readInput<Input>(
  { schema, maxPayloadBytes = BODY_LIMIT_BYTES }: HttpStep<Input>,
  phase: StepPhase,
  { body, header }: StepRequest,
): Promise<unknown> {
  const value = 'json' in body ? body.json : parseBodyText(body.text, header('content-type'), maxPayloadBytes)
  if (schema === undefined || !isForward(phase)) return value
  try {
    return await checkSchema('input of the step', schema, value)
  } catch (error) {
    if (!isHoldfastError(error, 'PAYLOAD_INVALID')) throw error
    throw invalidCall('the body does not match the schema', { issues: error.details.issues, cause: error })
  }
}

function parseBodyText(text: string, contentType: string | undefined, maxPayloadBytes: number): unknown {
  if (text === '') return null
  if (Buffer.byteLength(text) > maxPayloadBytes)
    throw invalidCall(`the body has more than ${maxPayloadBytes} bytes`, { status: 413 })
  if (contentType !== undefined && !/^application\/(?:[\w.-]+\+)?json\b/i.test(contentType.trim()))
    throw invalidCall('the content type must be application/json', { status: 415 })
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw invalidCall('the body is not valid JSON', { cause })
  }
}

function json(status: number, body: unknown, headers: Readonly<Record<string, string>>): StepAnswer {
  return {
    status,
    headers: { 'content-type': 'application/json; charset=utf-8', 'cache-control': 'no-store', ...headers },
    body: JSON.stringify(body),
  }
}

export function invalidBody(error: unknown): Error {
  if (isHoldfastError(error)) return invalidCall(error.message, { cause: error })
  const status = Number((error as { statusCode?: unknown; status?: unknown })?.statusCode)
  return invalidCall('cannot read the body', {
    status: status >= 400 && status < 500 ? status : 400,
    cause: error,
  })
}
