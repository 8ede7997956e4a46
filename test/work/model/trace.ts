/**
 * Checks the trace of a real saga against the model. The trace lists all committed journal rows and all
 * attempts in database order. The model decides which calls may run and which need compensation.
 */
import { type Call, mayHaveEffect, needsCompensation } from './replay.ts'
import { PROTOCOL } from './scenarios.ts'
import type { Row, Run } from './world.ts'

export type TraceEvent =
  | {
      readonly type: 'row'
      readonly position: string
      readonly step: string
      readonly kind: string
      readonly stage: number
      readonly outcome: 'done' | 'refused' | 'failed' | null
      /** For a call of `s.race`, this is the winning branch as JSON. */
      readonly result: string | null
    }
  | { readonly type: 'attempt'; readonly step: string; readonly phase: string }
  | { readonly type: 'end'; readonly state: string }

const WITHOUT_EFFECT = ['sleep', 'receive', 'all', 'race', 'patch', 'compensate', 'confirm', 'not-run']

/**
 * Returns the trace's violations of the model. `hasCompensation` returns true for calls that have a
 * compensation. `areConcurrent` returns true for calls in different branches of one `Promise.all`.
 */
export function checkTrace(
  events: readonly TraceEvent[],
  hasCompensation: (step: string) => boolean,
  areConcurrent: (a: string, b: string) => boolean,
): string[] {
  const problems: string[] = []
  const run = { rows: {}, state: 'running', unanswered: [], gaveUp: [] } as unknown as Run
  const calls = new Map<string, Omit<Call, 'lost'>>()
  const winners: { readonly race: string; readonly winner: string }[] = []
  let ended: string | undefined

  const callOf = (step: string): Call | undefined => {
    const call = calls.get(step)
    const lost = winners.some(
      ({ race, winner }) => step.startsWith(`${race}/`) && !step.startsWith(`${race}/${winner}/`),
    )
    return call && { ...call, lost }
  }
  const awaitsCompensation = (step: string): boolean =>
    hasCompensation(step) && needsCompensation(callOf(step) as Call, run, PROTOCOL)
  const statusOf = (position: string): number => {
    const row = run.rows[position]
    if (row === undefined) return 0
    return run.rows[`${position}!`] !== undefined ? 3 : row.status === 'begun' ? 1 : 2
  }

  function recordRow(event: Extract<TraceEvent, { type: 'row' }>): void {
    const { position, step, kind, stage, outcome, result } = event
    if (kind === 'compensate') run.state = 'compensating'
    if (kind === 'race' && result !== null) winners.push({ race: step, winner: JSON.parse(result) as string })
    if (WITHOUT_EFFECT.includes(kind)) return
    const before = statusOf(position)
    const beginOrder = run.rows[position]?.beginOrder ?? calls.size + 1
    const status = stage === 0 ? 'begun' : (outcome as Row['status'])
    run.rows[position] = { name: step, status, beginOrder }
    if (stage >= 2) run.rows[`${position}!`] = { name: step, status: 'compensated', beginOrder }
    if (statusOf(position) < before) problems.push(`the row of ${step} moved back`)
    const modelKind = kind === 'pivot' || kind === 'child' ? kind : 'step'
    calls.set(step, {
      position,
      name: step,
      kind: modelKind,
      compensateLater: false,
      closed: false,
      after: 0,
    })
  }

  function checkAttempt(event: Extract<TraceEvent, { type: 'attempt' }>): void {
    const { step, phase } = event
    const call = callOf(step)
    const isForward = phase === 'do' || phase === 'try'
    // A branch may compensate a call with an unknown outcome while another branch continues.
    const earlier = [...calls.keys()].filter(
      (other) => run.state === 'compensating' || !areConcurrent(step, other),
    )
    if (ended !== undefined) problems.push(`${phase} of ${step} begins after the end of the saga`)
    else if (call === undefined) problems.push(`${phase} of ${step} begins before its row is durable`)
    else if (isForward && !mayHaveEffect(call, run, PROTOCOL))
      problems.push(`${step} begins again after it was settled`)
    else if (isForward && !step.includes('/') && earlier.some(awaitsCompensation))
      problems.push(`${step} begins while an earlier call still needs compensation`)
    else if (phase === 'compensate' && !needsCompensation(call, run, PROTOCOL))
      problems.push(`${step} is compensated without a reason`)
  }

  for (const event of events) {
    if (event.type === 'row') recordRow(event)
    else if (event.type === 'attempt') checkAttempt(event)
    else ended = event.state
  }
  // Check the saga's final state only after all events. One statement writes that state and the last call
  // rows, so the trace can list them in any order.
  for (const step of ended === undefined ? [] : calls.keys()) {
    const call = callOf(step) as Call
    if (mayHaveEffect(call, run, PROTOCOL)) problems.push(`the saga ${ended}, but ${step} has no outcome`)
    if (awaitsCompensation(step)) problems.push(`the saga ${ended}, but ${step} still needs compensation`)
  }
  return problems
}
