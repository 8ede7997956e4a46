/**
 * Checks a history of transactions against an isolation level.
 *
 * 1. `reads.ts` finds the write that each read saw, and the violations that need no graph (G1a, G1b, ...).
 * 2. `versions.ts` orders the versions of each key as far as the history allows. A key whose version order
 *    remains partly unknown is called *open*.
 * 3. `dependencies.ts` turns both into a graph of transactions (Adya, Liskov and O'Neil, ICDE 2000).
 * 4. Read atomic, causal and the axiomatic form of read committed add the edges that their axiom forces
 *    (`axioms.ts`). These levels hold exactly if the result is acyclic.
 * 5. The other levels forbid certain classes of cycles (`cycles.ts`). From snapshot isolation upwards, a
 *    graph without such cycles proves the level only if no key is open. For open keys, `order-search.ts`
 *    must also find a version order without forbidden cycles.
 */
import type { Conclusion, ExplainedStep } from '../verdict.ts'
import { type AxiomInput, forceCausal, forceReadAtomic, forceReadCommitted } from './axioms.ts'
import { type CycleEdge, cyclesIn, type FoundCycle, shortestCycle, smallestComponents } from './cycles.ts'
import { dataEdges, hasRealTimes, openKeyEdges, realTimeEdges, sessionEdges } from './dependencies.ts'
import { explainCycle, explainStep } from './explain.ts'
import { hasForbiddenCycle, skipVirtualNodes } from './forbidding-graph.ts'
import { ALL_KINDS, CO, type DependencyGraph, Edges, outgoing, SO, WR, WW } from './graph.ts'
import type { TransactionHistory } from './history.ts'
import { LEVEL_RULES, type Level, type LevelRules } from './levels.ts'
import { readersOfOpenKeys } from './open-readers.ts'
import { type OrderSearchResult, searchOrder } from './order-search.ts'
import { type DirectViolation, type Reads, resolveReads } from './reads.ts'
import { orderVersions } from './versions.ts'

export interface TransactionAnomaly {
  readonly type: string
  readonly explanation: string
  readonly transactions: readonly number[]
  readonly steps?: readonly ExplainedStep[]
}

export type TransactionVerdict = Conclusion<TransactionAnomaly>

export interface IsolationOptions {
  readonly level: Level
  /** Returns true when time is up. It is called often and must be cheap. Default: no time limit. */
  readonly expired?: (() => boolean) | undefined
  /**
   * Whether the transactions of a session must take effect in their order. The default depends on the level
   * and on the history's `definition`.
   */
  readonly sessionOrder?: boolean | undefined
}

/**
 * Checks a history against an isolation level. `valid` means that a version order without forbidden anomalies
 * was recorded or found. `invalid` means that every possible version order has an anomaly. Otherwise the
 * verdict is `unknown`, with a reason.
 *
 * The check takes linear time for read atomic and weaker levels, and O(transactions × sessions) for causal
 * consistency. For stronger levels, it takes linear time if the version order was recorded. Otherwise it must
 * search for an order.
 */
export function checkIsolationLevel(h: TransactionHistory, options: IsolationOptions): TransactionVerdict {
  const { level, expired = () => false } = options
  const rules = LEVEL_RULES[level]
  const sessionOrder = usesSessionOrder(h, options)
  const byAxiom =
    rules.method === 'read-atomic' ||
    rules.method === 'causal' ||
    (rules.method === 'read-committed' && h.definition === 'axiomatic')
  const needsVersionOrder = rules.cycles.includes('G-single')

  const reads = resolveReads(h)
  const versions = orderVersions(h, reads, needsVersionOrder)
  const anomalies = [...reads.findings, ...versions.findings]
    .filter(({ type }) => rules.findings.includes(type))
    .map(toAnomaly)

  const edges = new Edges()
  if (sessionOrder) sessionEdges(h, reads.committed, edges)
  const instants = rules.realTime ? realTimeEdges(h, reads.committed, edges, h.transactions) : 0
  dataEdges(h, reads, versions, edges)
  const needsSearch = needsVersionOrder && versions.open.length > 0
  const readersOf = needsSearch ? readersOfOpenKeys(h, reads, versions) : NO_READERS
  const keyNodesFrom = h.transactions + instants
  const nodes = keyNodesFrom + openKeyEdges({ reads, versions, readersOf }, edges, keyNodesFrom)
  const graph = { edges, nodes, keyNodesFrom, snapshot: rules.method === 'snapshot' }
  const check: LevelCheck = { history: h, reads, rules, graph, anomalies }

  let reason: string | undefined
  if (byAxiom) reason = checkAxiom(check, sessionOrder)
  else reportForbiddenCycles(check)
  if (needsSearch && anomalies.length === 0) {
    const result = searchOrder({ history: h, reads, versions, graph, readersOf, expired })
    if (result.kind === 'unknown') reason = result.reason
    if (result.kind === 'cycle') reportForbiddenCycles(check)
    if (result.kind === 'invalid') anomalies.push(cycleInEveryOrder(check, result))
  }
  if (anomalies.length > 0) return { verdict: 'invalid', anomalies }
  reason ??= missingEvidence(check, level)
  return reason === undefined ? { verdict: 'valid', anomalies } : { verdict: 'unknown', anomalies, reason }
}

function usesSessionOrder(h: TransactionHistory, { level, sessionOrder }: IsolationOptions): boolean {
  const { session } = LEVEL_RULES[level]
  return sessionOrder ?? (session === 'by-definition' ? h.definition === 'axiomatic' : session)
}

interface LevelCheck {
  readonly history: TransactionHistory
  readonly reads: Reads
  readonly rules: LevelRules
  readonly graph: DependencyGraph
  /** The anomalies found so far. The functions below append to this list. */
  readonly anomalies: TransactionAnomaly[]
}

/** Returns no readers. Used if the level ignores rw edges, or if the version order of every key is known. */
const NO_READERS = (): Int32Array => new Int32Array(0)
const HAPPENS_BEFORE = (1 << SO) | (1 << WR)

/** Returns a reason if the history has too little information to prove the isolation level. */
function missingEvidence({ history, reads, rules }: LevelCheck, level: Level): string | undefined {
  if (reads.ambiguous > 0)
    return `${reads.ambiguous} reads saw a value that several transactions wrote, so the writer is unknown`
  if (rules.realTime && !hasRealTimes(history, reads.committed))
    return `the history does not record when transactions started and completed, which ${level} requires; all other conditions of the level hold`
  return undefined
}

/** Reports violations of the level's axiom. Returns a reason if the axiom could not be checked. */
function checkAxiom(check: LevelCheck, sessionOrder: boolean): string | undefined {
  const { history, reads, rules, graph, anomalies } = check
  if (reportAnyCycles(check, HAPPENS_BEFORE)) return undefined
  const type = axiomViolationType(rules)
  const input: AxiomInput = { history, reads, edges: graph.edges, sessionOrder, type, findings: [] }
  let reason: string | undefined
  if (rules.method === 'read-committed') forceReadCommitted(input)
  else if (rules.method === 'read-atomic') forceReadAtomic(input)
  else reason = forceCausal(input, outgoing(graph.edges, graph.nodes, HAPPENS_BEFORE))
  anomalies.push(...input.findings.map(toAnomaly))
  reportAnyCycles(check, HAPPENS_BEFORE | (1 << WW) | (1 << CO))
  return reason
}

function axiomViolationType({ method }: LevelRules): string {
  if (method === 'read-committed') return 'non-monotonic-read'
  return method === 'read-atomic' ? 'fractured-read' : 'causal-violation'
}

/** Reports cycles among the edges of the given kinds. Returns true if a cycle exists. */
function reportAnyCycles(check: LevelCheck, kinds: number): boolean {
  const found = smallestComponents(check.graph, kinds)
  for (const component of found) {
    const steps = shortestCycle(check.graph, component)
    if (steps === undefined) continue
    check.anomalies.push(cycleAnomaly(check, { type: axiomCycleType(steps, check.rules), steps }))
  }
  return found.length > 0
}

function axiomCycleType(steps: readonly CycleEdge[], rules: LevelRules): string {
  const has = (kind: number): boolean => steps.some((step) => step.kind === kind)
  if (has(CO)) return axiomViolationType(rules)
  if (!has(WR)) return 'G0'
  return has(SO) ? 'G1c-process' : 'G1c'
}

function reportForbiddenCycles(check: LevelCheck): void {
  const { history, rules, graph, anomalies } = check
  const found = smallestComponents(graph, relevantKinds(rules))
  for (const component of found) {
    if (graph.snapshot && !hasForbiddenCycle(graph, component.edgeNumbers)) continue
    const cycles = cyclesIn(graph, component, rules.cycles)
    for (const cycle of cycles) anomalies.push(cycleAnomaly(check, cycle))
    if (cycles.length > 0) continue
    anomalies.push({
      type: 'cycle',
      transactions: component.nodes.filter((u) => u < history.transactions).slice(0, 64),
      explanation: `${component.nodes.length} transactions have cyclic dependencies that no ${graph.snapshot ? 'order of snapshots' : 'serial order'} explains. The search found no short cycle to show.`,
    })
  }
  // The smallest components may have only allowed cycles while a larger component has a forbidden cycle.
  if (found.length > 0 && anomalies.length === 0 && graph.snapshot && hasForbiddenCycle(graph)) {
    const explanation = 'A cycle without adjacent rw edges exists.'
    anomalies.push({ type: 'G-nonadjacent', transactions: [], explanation })
  }
}

/** Read uncommitted forbids only cycles of ww edges. Read committed forbids only cycles without rw edges. */
function relevantKinds({ cycles }: LevelRules): number {
  if (cycles.includes('G-single')) return ALL_KINDS
  return cycles.includes('G1c') ? HAPPENS_BEFORE | (1 << WW) : 1 << WW
}

function toAnomaly({ type, transactions, text }: DirectViolation): TransactionAnomaly {
  return { type, transactions, explanation: text }
}

function cycleAnomaly({ history: h, reads }: LevelCheck, cycle: FoundCycle): TransactionAnomaly {
  const steps = skipVirtualNodes(cycle.steps, h.transactions)
  const explained = steps.map((step) => explainStep(h, reads, step))
  return {
    type: cycle.type,
    transactions: steps.map((step) => step.from),
    steps: explained,
    explanation: explainCycle(h, { type: cycle.type, steps }, explained),
  }
}

function cycleInEveryOrder(
  { history, reads }: LevelCheck,
  result: Extract<OrderSearchResult, { kind: 'invalid' }>,
): TransactionAnomaly {
  const cases = result.cases.map(({ when, cycle }) => ({
    when,
    steps: cycle.map((step) => explainStep(history, reads, step)),
  }))
  return {
    type: 'cycle-in-every-order',
    transactions: result.transactions,
    ...(cases[0] === undefined ? {} : { steps: cases[0].steps }),
    explanation: [
      result.text,
      ...cases.map(({ when, steps }) => `If ${when}: ${steps.map((step) => step.text).join(' ')}`),
    ].join(' '),
  }
}
