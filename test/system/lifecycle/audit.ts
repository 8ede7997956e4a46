/** Judges a ledger by docs/get-started/guarantees.md. It does no I/O, and shares no code with the engines. */
import { type Node, stepsOf } from '../../work/program.ts'
import { MAX_ATTEMPTS, RECEIPT_STEPS } from './application.ts'
import {
  type Effect,
  had,
  isActive,
  type Ledger,
  type OrderRecord,
  type Period,
  type Violation,
} from './ledger.ts'
import { DAY_MS, HOUR_MS, type Version } from './plan.ts'

export interface Outcome {
  readonly ledger: Ledger
  readonly effects: readonly Effect[]
  readonly deadLetters: readonly {
    source: string
    messageId: string
    reason: string
    retryRequested: boolean
  }[]
}

type Finding = [invariant: Violation['invariant'], found: string]

const CONSUMERS = ['billing', 'mail', 'archive', 'crm']
/** After these actions, the operator answers for missing and remaining effects. */
const OVERRIDES = ['work.abandon', 'work.skip', 'work.compensate']

export function audit(outcome: Outcome): Violation[] {
  const about = (subject: string, findings: Finding[]) =>
    findings.map(([invariant, found]) => ({ invariant, subject, found }))
  const only = (subject: string) => ({
    ...outcome,
    effects: outcome.effects.filter((e) => e.subject === subject),
  })
  return [
    ...[...outcome.ledger.orders].flatMap(([id, record]) => {
      const own = only(id)
      return about(
        id,
        [duplicates, delivery, sagaEnd, sagaEffects, undoneStarts, payouts, cancellations, retries].flatMap(
          (check) => [...check(record, own)],
        ),
      )
    }),
    ...['mailing', 'sweep'].flatMap((name) => about(name, [...ticks(name, only(name))])),
    ...about('letters', [...letters(only('letters'))]),
    ...overtaken(outcome),
  ]
}

/** The effects of a step must alternate with their compensations. Each accepted repeat allows one more. */
function* duplicates(record: OrderRecord, { effects }: Outcome): Generator<Finding> {
  for (const step of new Set(effects.map((effect) => effect.step))) {
    const phases = effects.flatMap((effect) => (effect.step === step ? `${effect.phase} ` : [])).join('')
    const runs = 1 + record.acceptedRepeats.filter((accepted) => accepted === step).length
    if (!new RegExp(`^((do compensate )*(do (confirm )?)?){1,${runs}}$`).test(phases))
      yield ['no effect happens twice', `the effects of "${step}" are: ${phases}`]
  }
}

function* letters({ ledger, effects }: Outcome): Generator<Finding> {
  for (const id of ledger.letters) {
    const count = effects.filter(({ step }) => step === id).length
    if (count === 0) yield ['accepted work takes effect', `${id} was not written`]
    if (count > 1) yield ['no effect happens twice', `${id} was written ${count} times`]
  }
}

function* delivery(record: OrderRecord, { ledger, effects, deadLetters }: Outcome): Generator<Finding> {
  for (const step of ['request', 'webhook', ...RECEIPT_STEPS, ...CONSUMERS]) {
    if (effects.some((e) => e.step === step) || (step === 'crm' && record.sentAtMs <= ledger.crmSinceMs))
      continue
    const actions = record.actions.flatMap((one) => (one.step?.includes(step) ? one.action : []))
    const mayGiveUp =
      actions.includes('messages.give-up') || failures(ledger, record, step).length >= MAX_ATTEMPTS
    if (actions.includes('dead-letters.purge')) continue
    const letter = deadLetters.find((one) => one.messageId === record.order.id && one.source.includes(step))
    if (!letter?.reason)
      yield ['accepted work takes effect', `"${step}" has neither an effect nor a dead letter`]
    else if (letter.retryRequested) yield ['an accepted action takes effect', `"${step}" was not retried`]
    else if (!mayGiveUp)
      yield ['work ends without an operator', `"${step}" gave up before its last attempt: ${letter.reason}`]
  }
}

function failures({ answers }: Ledger, { order }: OrderRecord, step: string): number[] {
  return (answers.get(order.id) ?? []).flatMap((a) => (a.step === step && a.status >= 400 ? a.status : []))
}

/** True if a call in one of the nodes was refused, or has used up its attempts. */
function hasFailure(
  ledger: Ledger,
  record: OrderRecord,
  nodes: readonly Node[],
  others: string[] = [],
): boolean {
  return nodes
    .flatMap((node) => [node, ...stepsOf(node)])
    .map(({ name }) => name)
    .concat(others)
    .map((name) => failures(ledger, record, name).filter((status) => status !== 503))
    .some((statuses) => statuses.length >= MAX_ATTEMPTS || statuses.some((status) => status < 500))
}

function* sagaEnd(record: OrderRecord, { ledger }: Outcome): Generator<Finding> {
  const { state, why } = record.seen
  const { nodes, throws } = record.order.program
  const hasFailedCall = hasFailure(ledger, record, nodes, ['reserve', 'pay ada', 'pay bob', 'pay cy'])
  // Code that catches its abort and carries on looks like cleanup, which is missing if a call has no compensation.
  const hasSwallowedAbort =
    record.order.errors === 'collected' &&
    (record.order.totalTimeoutMs !== undefined || had(record, 'work.cancel')) &&
    /came after the abort and did not run, so nothing has undone/.test(why)
  const mayGiveUp: Record<string, boolean> = {
    failed:
      throws ||
      hasFailedCall ||
      had(record, 'work.compensate') ||
      (record.order.totalTimeoutMs !== undefined && /its timeout/.test(why)),
    cancelled: had(record, 'work.cancel', 'work.compensate', 'work.abandon'),
    stuck:
      hasSwallowedAbort ||
      (hasFailedCall && nodes.some(({ kind }) => kind === 'pivot')) ||
      (/died|crash/.test(why) && ledger.crashes.filter((atMs) => atMs > record.sentAtMs).length >= 6),
  }
  if (isActive(state) || mayGiveUp[state] === false)
    yield ['work ends without an operator', `its saga is ${state}: ${why}`]
}

/** A completed saga has all its effects. A saga that failed has none that it could compensate. */
function* sagaEffects(record: OrderRecord, { effects }: Outcome): Generator<Finding> {
  if (had(record, ...OVERRIDES)) return
  const { state } = record.seen
  const { program, compensates } = record.order
  const lastPhase = (step: string) =>
    effects.findLast((effect) => effect.step === step)?.phase ?? 'compensate'
  const hasEffect = (step: string) => lastPhase(step) !== 'compensate'
  for (const node of program.nodes) {
    const steps = stepsOf(node).filter((step) => compensates && step.compensates)
    const names = (steps.length > 0 || node.kind === 'tcc' ? [node, ...steps] : [])
      .map(({ name }) => name)
      .filter((name) => !record.acceptedRepeats.includes(name))
    if (
      state === 'completed' &&
      !(node.kind === 'tcc' ? lastPhase(node.name) === 'confirm' : isDone(node, hasEffect))
    )
      yield ['accepted work takes effect', `its saga has completed without the effect of "${node.name}"`]
    if ((state === 'failed' || state === 'cancelled') && names.some(hasEffect))
      yield [
        'accepted work takes effect',
        `its saga is ${state}, but "${names.find(hasEffect)}" was not compensated`,
      ]
  }
}

/** The saga's own `compensate` commits once for each time that it has ended without completing. */
function* undoneStarts(record: OrderRecord, { ledger, effects }: Outcome): Generator<Finding> {
  const { order, seen, acceptedRepeats } = record
  if (order.saga !== 'job' || seen.state === 'ended unseen' || had(record, 'work.abandon', 'work.skip'))
    return
  const runs = effects.filter(({ step }) => step === 'compensate').length
  const earlier = acceptedRepeats.filter((step) => step === 'compensate').length
  if (runs > 0) ledger.situations.add('a start is undone')
  if (runs !== earlier + Number(seen.state === 'failed' || seen.state === 'cancelled'))
    yield ['accepted work takes effect', `its saga is ${seen.state}, and has undone its start ${runs} times`]
}

/** A completed saga has paid each seller that its last reservation has found. */
function* payouts(record: OrderRecord, { ledger, effects }: Outcome): Generator<Finding> {
  if (effects.filter(({ step, phase }) => step === 'reserve' && phase === 'do').length > 1)
    ledger.situations.add('a reservation runs again')
  if (record.seen.state !== 'completed' || had(record, ...OVERRIDES)) return
  for (const seller of ledger.sellersOf(record.order.id))
    if (effects.findLast(({ step }) => step === `pay ${seller}`)?.phase !== 'do')
      yield ['accepted work takes effect', `its saga has completed without paying ${seller}`]
}

/** After an accepted cancellation, a saga completes only if an operator lets it go back to a step. */
function* cancellations({ actions, seen }: OrderRecord): Generator<Finding> {
  const last = actions.findLast(
    ({ action, step }) => action === 'work.cancel' || (action === 'work.retry' && step),
  )
  if (last?.action === 'work.cancel' && seen.state === 'completed')
    yield ['an accepted action takes effect', 'its saga has completed after a cancellation']
}

function isDone(node: Node, hasEffect: (step: string) => boolean): boolean {
  const isBranchDone = (nodes: readonly Node[]) => nodes.every((inner) => isDone(inner, hasEffect))
  if ('branches' in node) return node.branches[node.kind === 'race' ? 'some' : 'every'](isBranchDone)
  if (node.kind === 'try') return node.steps.some(({ name }) => hasEffect(name))
  if (node.kind === 'child') return hasEffect(node.name) && hasEffect(node.step.name)
  return ['sleep', 'receive', 'patch'].includes(node.kind) || hasEffect(node.name)
}

function* retries(record: OrderRecord, { ledger }: Outcome): Generator<Finding> {
  const { order, actions, seen } = record
  const retry = actions.findLast(({ action }) => action === 'work.retry')
  if (retry === undefined || seen.state !== 'failed' || order.program.throws || had(record, ...OVERRIDES))
    return
  // The operator may have chosen a step behind the failure, and a time limit can have hidden a collected one.
  if (retry.step !== undefined || (order.errors === 'collected' && order.totalTimeoutMs !== undefined)) return
  // A race that has failed runs again, but another branch can win it at once. The code then throws an older error.
  // Likewise, it no longer awaits the other branches of a failed `Promise.all`. The journal does not show what
  // code awaits, so these retries cannot be refused.
  const concurrent = order.program.nodes.filter(({ kind }) => kind === 'race' || kind === 'native')
  if (order.errors === 'collected' && hasFailure(ledger, record, concurrent)) return
  if (!ledger.answers.get(order.id)?.some((a) => !CONSUMERS.includes(a.step) && a.atMs >= retry.atMs))
    yield ['an accepted action takes effect', 'after the retry, its saga failed again without an attempt']
}

function* ticks(name: string, { ledger, effects }: Outcome): Generator<Finding> {
  for (const [i, { step, beganMs = 0 }] of effects.entries()) {
    const tickMs = Date.parse(step)
    const covers = ({ fromMs, toMs }: Period) => fromMs <= tickMs && tickMs <= toMs + 1
    const hasTick = ({ mailingHour, sweepSeconds }: Version) =>
      name === 'mailing' ? (tickMs % DAY_MS) / HOUR_MS === mailingHour : tickMs % (sweepSeconds * 1_000) === 0
    const isExpected =
      ledger.deployed.some((period) => covers(period) && hasTick(period.version)) ||
      ledger.manualRuns.some((run) => run.schedule === name && covers(run))
    const previous = effects[i - 1]
    if (!isExpected) yield ['a schedule runs only its ticks', `no deployed expression had the tick ${step}`]
    if (effects.findIndex((other) => other.step === step) < i)
      yield ['no effect happens twice', `the tick ${step} ran twice`]
    if (previous !== undefined && beganMs < previous.atMs)
      yield ['runs of a schedule do not overlap', `the ticks ${previous.step} and ${step} ran at once`]
  }
}

/** Delayed events, retried dead letters and concurrent requests have no order. */
function* overtaken({ ledger, effects }: Outcome): Generator<Violation> {
  const latest = new Map<string, OrderRecord>()
  for (const { subject, step } of effects) {
    const record = ledger.orders.get(subject)
    const isJob = step === 'webhook'
    if (!(isJob || CONSUMERS.includes(step)) || !record?.acceptedAtMs) continue
    if (!isJob && (record.order.delayMs > 0 || had(record, 'dead-letters.retry'))) continue
    const key = `${step} ${record.order.customer}`
    const before = latest.get(key)
    if (before !== undefined && before.sentAtMs > record.acceptedAtMs)
      yield {
        invariant: isJob ? 'ordered jobs of a key stay in order' : 'events of a key stay in order',
        subject,
        found: `"${step}" handled ${before.order.id} first`,
      }
    latest.set(key, record)
  }
}
