/** Checks the result of a random program against its journal and the tables of its participants. */
import type { CallRow } from '../../src/work/rows/rows.ts'
import { type HurriedNode, type HurriedProgram, type Step, stepsOf } from './program.ts'

/** The final state of a program. */
export interface Outcome {
  readonly state: string
  readonly entries: readonly CallRow[]
  /** One entry, such as `do NAME` or `compensate NAME`, for each time that an effect happened. */
  readonly effects: readonly string[]
}

/**
 * Returns the rule violations of an ended program. Each effect must happen at most once. A call recorded as
 * `done` must keep its effect unless it was compensated. A completed saga must have confirmed all its
 * reservations. A failed or cancelled saga must leave only the effects of steps without a compensation.
 */
export function auditProgram(program: HurriedProgram, { state, entries, effects }: Outcome): string[] {
  const problems: string[] = []
  const counts = new Map<string, number>()
  for (const effect of effects) counts.set(effect, (counts.get(effect) ?? 0) + 1)
  for (const [effect, n] of counts) if (n > 1) problems.push(`"${effect}" happened ${n} times`)
  const has = (effect: string): boolean => counts.has(effect)
  const rowOf = (name: string): CallRow | undefined =>
    entries.find(({ step }) => step === name || step.endsWith(`/${name}`))
  const isKept = (name: string): boolean => {
    const row = rowOf(name)
    return row?.outcome === 'done' && row.stage !== 2
  }

  const facts = { state, has, isKept }
  problems.push(...auditState(program, state))
  for (const node of program.nodes) {
    for (const step of stepsOf(node))
      problems.push(...auditStores(step, facts), ...auditStep(node, step, facts))
    problems.push(...auditNode(node, facts))
    if (node.kind === 'tcc') problems.push(...auditReservation(node, facts))
  }
  for (const node of program.nodes.flatMap((one) => ('branches' in one ? one.branches.flat() : one))) {
    if (node.kind !== 'finally') continue
    const [first, cleanup] = node.steps
    const isNamed = entries.some(
      ({ kind, position }) => kind === 'not-run' && position.endsWith(`/${cleanup.name}`),
    )
    if (rowOf(first.name)?.deliveryOrder === 0 && !isNamed)
      problems.push(`${cleanup.name} did not run after the abort, and the journal does not say so`)
  }
  return problems
}

interface Facts {
  readonly state: string
  has(effect: string): boolean
  isKept(name: string): boolean
}

function auditState(program: HurriedProgram, state: string): string[] {
  const problems: string[] = []
  if (state === 'stuck') problems.push('it is stuck')
  else if (!['completed', 'failed', 'cancelled'].includes(state)) problems.push(`it is still ${state}`)
  const reasons = program.nodes.filter(mustFail)
  if (state === 'completed' && (reasons.length > 0 || program.throws))
    problems.push(`it completed, although ${reasons[0]?.name ?? 'the code'} fails`)
  if (state === 'failed' && reasons.length === 0 && !program.throws)
    problems.push('it failed without a reason')
  return problems
}

/** A step in two stores must take effect in both or in neither. */
function auditStores({ kind, name }: Step, { has }: Facts): string[] {
  const problems: string[] = []
  if (kind === 'both')
    for (const what of [`do ${name}`, `compensate ${name}`])
      if (has(what) !== has(`${what} in the other`)) problems.push(`"${what}" happened in one store only`)
  return problems
}

function auditStep(
  node: HurriedNode,
  { kind, name, fails, compensates }: Step,
  { state, has, isKept }: Facts,
): string[] {
  const problems: string[] = []
  const [done, undone] = [has(`do ${name}`), has(`compensate ${name}`)]
  const kept = isKept(node.kind === 'child' ? node.name : name)
  if (compensates && kept && state !== 'completed') problems.push(`${name} keeps its effect`)
  if (kept && !done) problems.push(`${name} is done, but has no effect`)
  if (kept && undone) problems.push(`${name} was compensated`)
  if (compensates && !kept && done && !undone) problems.push(`${name} was done and not undone`)
  if (!done && undone && kind !== 'local') problems.push(`${name} was compensated and not done`)
  if (done && fails === 'refused') problems.push(`${name} was done, although it refuses`)
  return problems
}

function auditNode(node: HurriedNode, { state, has }: Facts): string[] {
  const problems: string[] = []
  const isDecisive = !['race', 'patch', 'try', 'floating'].includes(node.kind)
  if (state === 'completed' && isDecisive)
    for (const { name } of stepsOf(node)) if (!has(`do ${name}`)) problems.push(`${name} was not done`)
  if (node.kind === 'pivot' && has(`do ${node.name}`) !== (state === 'completed'))
    problems.push(`the effect of pivot ${node.name} does not match the final state`)
  return problems
}

function auditReservation(node: { readonly name: string }, { state, has }: Facts): string[] {
  const problems: string[] = []
  const [tried, confirmed, cancelled] = ['try', 'confirm', 'cancel'].map((what) =>
    has(`${what} ${node.name}`),
  )
  if (confirmed !== (state === 'completed'))
    problems.push(`${node.name} was ${confirmed ? '' : 'not '}confirmed`)
  if (state === 'completed' ? cancelled : tried && !cancelled)
    problems.push(`${node.name} was ${cancelled ? '' : 'not '}cancelled`)
  return problems
}

/** True if this node fails in every run. */
function mustFail(node: HurriedNode): boolean {
  if (['all', 'native', 'child', 'finally'].includes(node.kind))
    return stepsOf(node).some(({ fails }) => fails === 'refused')
  return 'fails' in node && node.fails === 'refused'
}

/** The names of the steps that have no compensation. */
export function withoutCompensation({ nodes }: HurriedProgram): ReadonlySet<string> {
  const pivot = nodes.findIndex(({ kind }) => kind === 'pivot')
  const rest = pivot < 0 ? [] : nodes.slice(pivot)
  const steps = nodes.flatMap(stepsOf).filter(({ compensates }) => !compensates)
  return new Set([...rest, ...rest.flatMap(stepsOf), ...steps].map(({ name }) => name))
}
