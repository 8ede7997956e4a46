import { checkArguments } from '../../core/validation/arguments.ts'
import { copyData } from '../../core/validation/copy-data.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { callStepWith } from '../../participant/http/call-step.ts'
import type { StepCall } from '../../participant/step.ts'
import { callThriftStep, TlsOption } from '../../participant/thrift/call-thrift-step.ts'
import type { AttemptContext } from '../attempts/single-attempt.ts'
import type { HttpStepOptions, ThriftStepOptions } from '../definition/step-options.ts'
import type { BranchPosition } from '../replay/branch-position.ts'
import { CALL_DEFAULTS, commonSpec, perform } from '../replay/perform.ts'
import { encodeWorkResult } from '../rows/value.ts'

type Phase = Pick<StepCall, 'phase' | 'applied'>

const SHARED = ['url', 'input', 'schema', 'compensate']
const NAMES = { http: [...SHARED, 'headers', 'fetch'], thrift: [...SHARED, 'token', 'tls'] }

export function callHttp(
  branch: BranchPosition,
  name: string,
  http: HttpStepOptions<unknown>,
): Promise<unknown> {
  return callParticipant(branch, 'http', name, http, sendHttp)
}

export function callThrift(
  branch: BranchPosition,
  name: string,
  thrift: ThriftStepOptions<unknown>,
): Promise<unknown> {
  return callParticipant(branch, 'thrift', name, thrift, sendThrift)
}

function callParticipant<Options extends HttpStepOptions<unknown> | ThriftStepOptions<unknown>>(
  branch: BranchPosition,
  kind: 'http' | 'thrift',
  name: string,
  options: Options,
  send: (options: Options, phase: Phase, context: AttemptContext) => Promise<unknown>,
): Promise<unknown> {
  return branch.begin(kind, name, async (call) => {
    const input = encodeWorkResult(`input of step "${name}"`, options.input)
    const common = commonSpec(call.kind, name, options, input, NAMES[kind], 'boolean')
    // `compensate` is required because neither default would be safe: false would skip a refund, and true
    // would wait forever for a participant that has no compensation. Calls that are already in the journal
    // are exempt, because they may have been sent and must still replay.
    if (options.compensate === undefined && !branch.forward && call.row === undefined)
      checkArguments(
        `step "${name}"`,
        'compensate is required; pass true to undo the step if the saga fails, or false to keep its effect',
      )
    if ('tls' in options) resolveOptions(`step "${name}"`, TlsOption, { tls: options.tls })
    // Copy the input, because the saga's code may modify it before a retry or the compensation is sent.
    const request = { ...options, input: copyData(options.input) }
    return perform(branch, call, {
      ...common,
      attempt: (context) => send(request, { phase: 'do' }, context),
      compensate: options.compensate
        ? async (context, _result, { outcome }) => {
            await send(request, { phase: 'compensate', applied: outcome === 'done' }, context)
            return undefined
          }
        : undefined,
    })
  })
}

async function sendHttp(
  http: HttpStepOptions<unknown>,
  phase: Phase,
  context: AttemptContext,
): Promise<unknown> {
  const { url, headers, fetch } = http
  const ownHeaders = { 'idempotency-key': context.idempotencyKey }
  const { result } = await callStepWith(ownHeaders, url, {
    ...attemptOf(http, phase, context),
    headers: headers ?? {},
    ...(fetch !== undefined && { fetch }),
  })
  return result
}

async function sendThrift(
  thrift: ThriftStepOptions<unknown>,
  phase: Phase,
  context: AttemptContext,
): Promise<unknown> {
  const { url, token, tls } = thrift
  const { result } = await callThriftStep(url, { ...attemptOf(thrift, phase, context), token, tls })
  return result
}

function attemptOf(
  {
    input,
    schema,
    timeoutMs = CALL_DEFAULTS.timeoutMs,
  }: HttpStepOptions<unknown> | ThriftStepOptions<unknown>,
  phase: Phase,
  context: AttemptContext,
) {
  return {
    saga: context.caller,
    step: context.step,
    ...phase,
    epoch: context.epoch,
    input: input ?? null,
    signal: context.signal,
    ...(schema !== undefined && { schema }),
    timeoutMs,
  }
}
