// biome-ignore-all lint/style/noNonNullAssertion: array indices in this file are always in range
import {
  type IsolationOptions,
  relevantKinds,
  type TransactionAnomaly,
  type TransactionVerdict,
  usesSessionOrder,
} from './check-isolation-level.ts'
import { type CycleEdge, cyclesIn, smallestComponents } from './cycles.ts'
import { hasRealTimes, realTimeEdges, sessionEdges } from './dependencies.ts'
import { hasForbiddenCycle, skipVirtualNodes } from './forbidding-graph.ts'
import { Edges, RW, WR } from './graph.ts'
import { FAIL, INFO, OK, READ_LIST, type TransactionHistory, WRITE } from './history.ts'
import { LEVEL_RULES, type LevelRules } from './levels.ts'

const EXAMPLES_MAX = 8

/**
 * Checks transactions on grow-only sets (Elle's `set-add`). A read that contains an element comes after the
 * element's addition, and a read that lacks it comes before. Additions commute, so no version order is
 * needed. The verdict is `unknown` if a read contains an element that several transactions added.
 *
 * For levels weaker than snapshot isolation, the check finds only invalid reads and cycles without rw edges.
 * That does not prove read atomic or causal, so these levels are valid only if snapshot isolation holds too.
 * The cost is the number of reads times the number of additions to the same key.
 */
export function checkSets(h: TransactionHistory, options: IsolationOptions): TransactionVerdict {
  const rules = LEVEL_RULES[options.level]
  const sets = new SetDependencies(h, rules)
  const { anomalies, committed, edges } = sets
  const unknown = (reason: string): TransactionVerdict => ({ verdict: 'unknown', anomalies, reason })
  if (usesSessionOrder(h, options)) sessionEdges(h, committed, edges)
  const nodes = h.transactions + (rules.realTime ? realTimeEdges(h, committed, edges, h.transactions) : 0)
  for (let t = 0; t < h.transactions; t++) {
    if (h.status[t] !== OK) continue
    if ((t & 255) === 0 && options.expired?.() === true)
      return unknown('the time limit was reached while comparing reads with additions')
    for (let op = h.first[t]!; op < h.first[t + 1]!; op++) if (h.kind[op] === READ_LIST) sets.addRead(t, op)
  }

  const graph = { edges, nodes, keyNodesFrom: nodes, snapshot: rules.method === 'snapshot' }
  const found = smallestComponents(graph, relevantKinds(rules))
  if (found.length > 0 && (!graph.snapshot || hasForbiddenCycle(graph))) {
    for (const cycle of found.flatMap((component) => cyclesIn(graph, component, rules.cycles))) {
      const steps = skipVirtualNodes(cycle.steps, h.transactions)
      const explanation = steps.map((step) => describeStep(h, step)).join(' ')
      anomalies.push({ type: cycle.type, transactions: steps.map((step) => step.from), explanation })
    }
    if (anomalies.length === 0)
      anomalies.push({ type: 'cycle', transactions: [], explanation: 'No order explains the reads.' })
  }
  if (anomalies.length > 0) return { verdict: 'invalid', anomalies }
  if (sets.ambiguous > 0)
    return unknown(
      `${sets.ambiguous} reads contain an element that several transactions added, so the writer is unknown`,
    )
  if (rules.realTime && !hasRealTimes(h, committed))
    return unknown('the history does not record when transactions started and completed')
  if (rules.method === 'read-atomic' || rules.method === 'causal') {
    const sessionOrder = usesSessionOrder(h, options)
    if (checkSets(h, { ...options, level: 'snapshot-isolation', sessionOrder }).verdict !== 'valid')
      return unknown(
        `for sets, ${options.level} can be proved only if the history also passes snapshot-isolation`,
      )
  }
  return { verdict: 'valid', anomalies }
}

/** Derives dependency edges from the reads of sets, and finds the violations that are not cycles. */
class SetDependencies {
  readonly anomalies: TransactionAnomaly[] = []
  readonly edges = new Edges()
  readonly committed: Uint8Array
  ambiguous = 0
  readonly #history: TransactionHistory
  readonly #rules: LevelRules
  readonly #transactionOf: Int32Array
  /** For each element: the micro-operation that added it, or -1. */
  readonly #additionOf: Int32Array
  /** The additions of each element, if more than one transaction added it. */
  readonly #repeated = new Map<number, readonly number[]>()
  /** For each key: the additions of committed transactions. */
  readonly #additions: number[][]
  /** For each element: the latest read that contained it. */
  readonly #seenIn: Int32Array

  constructor(h: TransactionHistory, rules: LevelRules) {
    this.#history = h
    this.#rules = rules
    this.committed = new Uint8Array(h.transactions)
    this.#transactionOf = new Int32Array(h.kind.length)
    this.#additionOf = new Int32Array(h.values.size).fill(-1)
    this.#additions = Array.from({ length: h.keys }, () => [])
    this.#seenIn = new Int32Array(h.values.size).fill(-1)
    for (let t = 0; t < h.transactions; t++) this.#indexAdditions(t)
    for (let t = 0; t < h.transactions; t++) if (h.status[t] === OK) this.#markCommitted(t)
    for (const [value, first] of this.#additionOf.entries()) {
      if (first === -1) continue
      for (const op of this.#repeated.get(value) ?? [first]) {
        if (this.committed[this.#transactionOf[op]!] === 1) this.#additions[h.key[op]!]!.push(op)
      }
    }
  }

  /** Adds a wr edge for each element that the read contains, and an rw edge for each missing element. */
  addRead(t: number, read: number): void {
    const h = this.#history
    const list = h.value[read]!
    for (let i = h.listFirst[list]!; i < h.listFirst[list + 1]!; i++) {
      const item = h.items[i]!
      if (this.#seenIn[item] === read) this.#report('duplicate', [t], `read ${h.showValue(item)} twice.`)
      this.#seenIn[item] = read
      const addition = this.#additionOf[item]!
      if (this.#repeated.has(item)) this.ambiguous++
      else if (addition !== -1) {
        const writer = this.#transactionOf[addition]!
        this.edges.add(writer, t, WR, addition)
        if (writer === t && addition > read)
          this.#report('future-read', [t], `read ${h.showValue(item)} before adding it.`)
      }
    }
    const key = h.key[read]!
    const needsRw = this.#rules.cycles.includes('G-single')
    for (const addition of this.#additions[key]!) {
      const value = h.value[addition]!
      if (this.#seenIn[value] === read) continue
      const writer = this.#transactionOf[addition]!
      if (writer !== t && needsRw) this.edges.add(t, writer, RW, addition)
      if (writer === t && addition < read)
        this.#report(
          'internal',
          [t],
          `added ${h.showValue(value)} and then read ${h.showKey(key)} without it.`,
        )
    }
  }

  #indexAdditions(t: number): void {
    const h = this.#history
    for (let op = h.first[t]!; op < h.first[t + 1]!; op++) {
      this.#transactionOf[op] = t
      if (h.kind[op] !== WRITE) continue
      const value = h.value[op]!
      const other = this.#additionOf[value]!
      if (other === -1 || h.status[this.#transactionOf[other]!] === FAIL) this.#additionOf[value] = op
      else if (h.status[t] !== FAIL && this.#transactionOf[other] !== t)
        this.#repeated.set(value, [...(this.#repeated.get(value) ?? [other]), op])
    }
  }

  /** Marks `t` as committed. A writer with an unknown outcome is marked too if `t` read from it. */
  #markCommitted(t: number): void {
    const h = this.#history
    this.committed[t] = 1
    for (const item of itemsRead(h, t)) {
      const addition = this.#additionOf[item]!
      const writer = addition === -1 ? -1 : this.#transactionOf[addition]!
      if (writer === -1) this.#report('garbage', [t], `read ${h.showValue(item)}, which nobody added.`)
      else if (h.status[writer] === FAIL) {
        const text = `read ${h.showValue(item)}, which ${h.showTransaction(writer)} added and rolled back.`
        this.#report('G1a', [writer, t], text)
      } else if (h.status[writer] === INFO && !this.#repeated.has(item)) this.committed[writer] = 1
    }
  }

  /** Records an anomaly. `text` is prefixed with the name of the last transaction. */
  #report(type: string, transactions: readonly number[], text: string): void {
    if (!this.#rules.findings.includes(type)) return
    if (this.anomalies.filter((anomaly) => anomaly.type === type).length >= EXAMPLES_MAX) return
    const explanation = `${this.#history.showTransaction(transactions.at(-1)!)} ${text}`
    this.anomalies.push({ type, transactions, explanation })
  }
}

function describeStep(h: TransactionHistory, { from, to, kind, via }: CycleEdge): string {
  const [a, b] = [h.showTransaction(from), h.showTransaction(to)]
  if (kind === WR) return `${b} read ${h.showValue(h.value[via]!)}, which ${a} added.`
  if (kind === RW) return `${a} did not see ${h.showValue(h.value[via]!)}, which ${b} added.`
  return `${a} came before ${b}.`
}

function* itemsRead(h: TransactionHistory, t: number): Generator<number> {
  for (let op = h.first[t]!; op < h.first[t + 1]!; op++) {
    if (h.kind[op] !== READ_LIST) continue
    const list = h.value[op]!
    for (let i = h.listFirst[list]!; i < h.listFirst[list + 1]!; i++) yield h.items[i]!
  }
}
