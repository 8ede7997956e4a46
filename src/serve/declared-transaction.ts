/**
 * The saga that runs a list of steps that a client has submitted.
 *
 * Inputs and results belong to the services, so the saga keeps them as JSON text. Parsing would turn `10.0`
 * into `10`, round large integers and reorder numeric keys.
 */
import * as v from 'valibot'
import type { Holdfast } from '../api/holdfast.ts'
import { WORK, type WorkDefinition } from '../api/internals.ts'
import { encodeForeign } from '../core/validation/codec.ts'
import { parseJsonOr } from '../core/validation/json.ts'
import { storedName } from '../core/validation/option-schemas.ts'
import { type RetryOptions, retryOption } from '../core/validation/retry-option.ts'
import { parseJsonWithBigints } from '../messaging/bigint-json.ts'
import { sendHttpStep } from '../participant/http/call-step.ts'
import { describeStepCall, type StepCall } from '../participant/step.ts'
import { decodeAnswer } from '../participant/step-answer.ts'
import { sendThriftStep } from '../participant/thrift/call-thrift-step.ts'
import { missingHandler } from '../participant/unanswered.ts'
import type { Store } from '../store/store.ts'
import type { AttemptContext } from '../work/attempts/single-attempt.ts'
import type { ResolvedDefinition } from '../work/definition/definition.ts'
import type { SagaHooks } from '../work/definition/hooks.ts'
import type { SagaContext } from '../work/definition/saga-context.ts'
import { SERVICE_NAME } from './config.ts'
import { endEventOf, resultsJson } from './end-event.ts'
import type { Endpoint } from './endpoint.ts'
import { turnedAway } from './turned-away.ts'

interface DeclaredStep {
  readonly service: string
  readonly action: string
  /** `final` is a step without a compensation. */
  readonly kind: 'compensated' | 'final' | 'tcc'
  readonly inputJson: string
  readonly retry: RetryOptions
}

type PlacedStep = DeclaredStep & { readonly isFirst: boolean }

interface Declared {
  readonly steps: readonly DeclaredStep[]
}

const STEPS_MAX = 100
const STEPS_RULE = `must have 1 to ${STEPS_MAX} steps`
const MAX_ANSWER_BYTES = 2_000_000
/**
 * Outages do not use up attempts, so a few are enough. That way, a failing step leads to compensation
 * quickly.
 */
const RETRY = { maxAttempts: 5, initialDelayMs: 200, maxDelayMs: 30_000 }
/**
 * Effectively unlimited, because an attempt includes the time in the queue. `OpenCalls` applies the real
 * timeout to the call itself.
 */
const ATTEMPT_TIMEOUT_MS = 7 * 86_400_000

const Policy = retryOption({ defaults: RETRY, attemptsLimit: 1_000_000 })
/** `Policy` alone would ignore a misspelled key. */
const Retry = v.pipe(
  v.custom<v.InferInput<typeof Policy>>(
    (given) => Object.keys(Object(given)).every((key) => Object.hasOwn(RETRY, key)),
    `must have only ${Object.keys(RETRY).join(', ')}`,
  ),
  Policy,
)

const Step = v.pipe(
  v.strictObject({
    service: v.pipe(v.string(), v.regex(SERVICE_NAME, 'must have 1 to 40 letters, digits, "_" or "-"')),
    // The action becomes part of a URL, so "." and "/" are forbidden to prevent path traversal.
    action: v.pipe(v.string(), v.regex(/^[\w-]{1,80}$/, 'must have 1 to 80 letters, digits, "_" or "-"')),
    kind: v.optional(v.picklist(['compensated', 'final', 'tcc']), 'compensated'),
    input: v.optional(v.unknown()),
    inputJson: v.optional(v.custom<string>(isJson, 'must be JSON text')),
    retry: v.optional(Retry, {}),
  }),
  v.check((step) => step.input === undefined || !step.inputJson, 'must have input or inputJson, not both'),
  v.transform(({ input = null, inputJson = JSON.stringify(input), ...step }) => ({ ...step, inputJson })),
)

const Input = v.strictObject({
  steps: v.pipe(
    // Count the steps first, because validating a huge list would fill the heap.
    v.array(v.any()),
    v.minLength(1, STEPS_RULE),
    v.maxLength(STEPS_MAX, STEPS_RULE),
    v.array(Step),
  ),
  publishTo: v.optional(storedName(100)),
})

/**
 * Defines the saga that runs submitted transactions. Its steps are named `1:service.action` and so on, and
 * its output is the list of their results. `otherStores` are additional databases in which services can
 * submit a transaction.
 */
export function defineDeclaredTransaction<Tx>(
  hf: Holdfast<Tx>,
  endpoints: ReadonlyMap<string, Endpoint>,
  otherStores: readonly Store[],
): WorkDefinition {
  const { owner, definition } = hf.saga(
    'transaction',
    async (s, { steps }: Declared) => {
      const results: string[] = []
      for (const [index, step] of steps.entries()) {
        const name = `${index + 1}:${step.service}.${step.action}`
        results.push(asJson(await runStep(s, name, { ...step, isFirst: index === 0 }, endpoints)))
      }
      return results
    },
    { schema: Input },
  )[WORK]
  const hooks: SagaHooks = {
    otherStores,
    outputJson: resultsJson,
    // Compare a normalized form, because a repeated start may have its keys in another order.
    comparable: (declared: Declared) => ({
      ...declared,
      steps: declared.steps.map(({ inputJson, ...step }) => ({
        ...step,
        input: parseJsonWithBigints(inputJson),
      })),
    }),
    atEnd(row, end) {
      const event = endEventOf(row, end)
      return event && (async (tx) => void (await owner.outbox.publish(tx, event)))
    },
  }
  return { [WORK]: { owner, definition: { ...(definition as ResolvedDefinition), hooks } } }
}

function isJson(text: unknown): text is string {
  return typeof text === 'string' && parseJsonOr(text, undefined) !== undefined
}

/**
 * Converts a step's result to JSON text. It normally is JSON text already, but an operator who skips a step
 * can supply any value.
 */
function asJson(result: unknown): string {
  return isJson(result) ? result : encodeForeign('result', result)
}

/**
 * Every step is a `tcc` or a plain `step` in the journal, whatever the transport. A running saga therefore
 * survives a change of its service's address, even from HTTP to Thrift.
 */
function runStep<Tx>(
  s: SagaContext<Tx>,
  name: string,
  step: PlacedStep,
  endpoints: ReadonlyMap<string, Endpoint>,
): Promise<unknown> {
  const phase =
    (phase: StepCall['phase']) =>
    ({ caller, step: id, epoch, signal, result }: AttemptContext & { readonly result?: unknown }) =>
      // A result is always text, so its presence shows that the step succeeded.
      callPhase(
        endpoints,
        step,
        { saga: caller, step: id, phase, epoch, applied: result !== undefined },
        signal,
      )
  const limits = { timeoutMs: ATTEMPT_TIMEOUT_MS, retry: step.retry }
  return step.kind === 'tcc'
    ? s.tcc(name, { try: phase('try'), confirm: phase('confirm'), cancel: phase('cancel'), ...limits })
    : s.step(name, phase('do'), {
        ...(step.kind === 'compensated' && { compensate: phase('compensate') }),
        ...limits,
      })
}

/** Returns the result as JSON text. */
async function callPhase(
  endpoints: ReadonlyMap<string, Endpoint>,
  { service, action, inputJson, isFirst }: PlacedStep,
  call: StepCall,
  signal: AbortSignal,
): Promise<string> {
  const subject = describeStepCall(call)
  const endpoint = endpoints.get(service)
  // During a deploy, processes have different configurations, so the saga waits for a process that knows the
  // service.
  if (endpoint === undefined) {
    const known = [...endpoints.keys()].join(', ') || 'none'
    throw missingHandler(subject, `the configuration has no service "${service}"; it has: ${known}`)
  }
  const { steps, calls } = endpoint
  const isForward = call.phase === 'do' || call.phase === 'try'
  const answer = await steps.run({ signal, isFirst: isFirst && isForward }, () =>
    calls.run(subject, signal, (limits) => {
      const options = { ...call, ...limits, maxPayloadBytes: MAX_ANSWER_BYTES }
      return endpoint.kind === 'http'
        ? sendHttpStep(endpoint.urlOf(`steps/${action}`), inputJson, { ...options, ...endpoint.access })
        : sendThriftStep(endpoint.urlOf(action), inputJson, { ...options, ...endpoint.access })
    }),
  )
  if (answer === undefined) throw turnedAway(subject, service)
  return answer.isTagged
    ? encodeForeign('result', (await decodeAnswer(call, answer)).result)
    : answer.resultJson
}
