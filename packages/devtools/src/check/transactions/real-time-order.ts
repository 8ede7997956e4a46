import type { Model } from '../linearizability/model.ts'
import type { Operation } from '../linearizability/operation.ts'
import { searchLinearization } from '../linearizability/search.ts'
import type { IsolationOptions, TransactionAnomaly, TransactionVerdict } from './check-isolation-level.ts'
import { FAIL, NIL, NOT_RECORDED, OK, READ_LIST, type TransactionHistory, WRITE } from './history.ts'

/** With these limits, a large search returns `unknown` after seconds instead of running for hours. */
const CONFIGURATIONS_MAX = 20_000
const EXPIRY_CHECKS_MAX = 2_000
const KEYS_MAX = 256
const TRANSACTIONS_MAX = 50_000

/**
 * A fallback if the dependency graph cannot decide. Treats each transaction as one operation and searches for
 * a linearization. The search does not need to know the writer of a value, so it also handles values that
 * several transactions wrote.
 *
 * A linearization proves strict serializability, and therefore every level. If no linearization exists, this
 * proves only that `strict-serializable` is violated. For weaker levels, or if the search reaches a limit,
 * the function returns the argument `undecided`.
 *
 * Independent groups of keys are checked separately (Herlihy and Wing 1990, theorem 1).
 */
export function decideByRealTime(
  h: TransactionHistory,
  undecided: TransactionVerdict,
  { level, expired }: IsolationOptions,
): TransactionVerdict {
  if (h.transactions > TRANSACTIONS_MAX || expired?.() === true) return undecided
  // The search ignores recorded version numbers, so its order could contradict them.
  if (!hasAllTimes(h) || h.version !== undefined) return undecided
  const objects = connectedKeyGroups(h)
  let expiryChecks = 0
  const limitReached = (): boolean => ++expiryChecks > EXPIRY_CHECKS_MAX || expired?.() === true
  for (const { operations, keys } of objects) {
    if (keys.length > KEYS_MAX) return undecided
    const limits = { expired: limitReached, maxConfigurations: CONFIGURATIONS_MAX }
    const found = searchLinearization(operations, multiKeyModel(h, keys), limits)
    if (found.kind === 'gave-up') return undecided
    if (found.kind === 'linearizable') continue
    if (level !== 'strict-serializable') return undecided
    return { verdict: 'invalid', anomalies: [noOrder(h, operations, found.operation)] }
  }
  return { verdict: 'valid', anomalies: [] }
}

/** Returns whether the history records when each transaction started and completed. */
function hasAllTimes(h: TransactionHistory): boolean {
  for (let t = 0; t < h.transactions; t++) {
    if ((h.invokedAt[t] as number) < 0 && h.status[t] !== FAIL) return false
    if ((h.completedAt[t] as number) < 0 && h.status[t] === OK) return false
  }
  return true
}

interface KeyGroup {
  readonly keys: readonly number[]
  readonly operations: Operation[]
}

/** Groups the transactions that share keys, directly or through other transactions (union-find). */
function connectedKeyGroups(h: TransactionHistory): Iterable<KeyGroup> {
  const parent = Int32Array.from({ length: h.keys }, (_, key) => key)
  const root = (key: number): number => {
    let at = key
    while (parent[at] !== at) {
      parent[at] = parent[parent[at] as number] as number
      at = parent[at] as number
    }
    return at
  }
  for (let t = 0; t < h.transactions; t++) {
    const first = h.first[t] as number
    for (let op = first + 1; op < (h.first[t + 1] as number); op++) {
      parent[root(h.key[op] as number)] = root(h.key[first] as number)
    }
  }
  const objects = new Map<number, { keys: number[]; operations: Operation[] }>()
  for (let key = 0; key < h.keys; key++) {
    const group = objects.get(root(key))
    if (group === undefined) objects.set(root(key), { keys: [key], operations: [] })
    else group.keys.push(key)
  }
  for (let t = 0; t < h.transactions; t++) {
    const first = h.first[t] as number
    if (first === h.first[t + 1] || h.status[t] === FAIL) continue
    objects.get(root(h.key[first] as number))?.operations.push(operationOf(h, t))
  }
  return objects.values()
}

/**
 * Converts a transaction to one operation. Stores the transaction's number in `invokedLine`. Events with
 * equal positions count as concurrent.
 */
function operationOf(h: TransactionHistory, t: number): Operation {
  const known = h.status[t] === OK
  return {
    process: h.session[t] as number,
    f: 'txn',
    input: microOperations(h, t),
    output: null,
    known,
    key: undefined,
    invokedAt: h.invokedAt[t] as number,
    completedAt: known ? (h.completedAt[t] as number) : Number.POSITIVE_INFINITY,
    invokedLine: t,
    completedLine: t,
  }
}

/** A micro-operation. For a read of a list, `value` has the elements. */
type Micro = readonly [kind: number, key: number, value: number | readonly number[]]

function microOperations(h: TransactionHistory, t: number): Micro[] {
  const all: Micro[] = []
  for (let op = h.first[t] as number; op < (h.first[t + 1] as number); op++) {
    const kind = h.kind[op] as number
    const value = h.value[op] as number
    if (kind !== WRITE && (h.status[t] !== OK || value === NOT_RECORDED)) continue
    all.push([kind, h.key[op] as number, kind === READ_LIST ? elements(h, value) : value])
  }
  return all
}

function elements(h: TransactionHistory, list: number): number[] {
  return [...h.items.subarray(h.listFirst[list] as number, h.listFirst[list + 1] as number)]
}

type State = readonly (number | readonly number[])[]

/** Models a database with the given keys. Each step runs a whole transaction. */
function multiKeyModel(h: TransactionHistory, keys: readonly number[]): Model<State> {
  const place = new Map(keys.map((key, at) => [key, at]))
  const lists = h.listFirst.length > 1
  return {
    name: 'keys',
    init: () => keys.map(() => (lists ? [] : NIL)),
    hash: (state) => state.join(';'),
    readOnly: ({ input }) => (input as Micro[]).every(([kind]) => kind !== WRITE),
    step(state, { input }) {
      let next: (number | readonly number[])[] | undefined
      for (const [kind, key, value] of input as Micro[]) {
        const at = place.get(key) as number
        const now = (next ?? state)[at]
        if (kind === WRITE) {
          next ??= [...state]
          next[at] = lists ? [...(now as readonly number[]), value as number] : (value as number)
        } else if (`${now}` !== `${value}`) return undefined
      }
      return next ?? state
    },
  }
}

function noOrder(h: TransactionHistory, operations: readonly Operation[], stuck: number): TransactionAnomaly {
  const { invokedLine: t, completedAt } = operations[stuck] as Operation
  const near = operations
    .filter((o) => o.invokedLine !== t && o.invokedAt <= completedAt)
    .sort((a, b) => b.completedAt - a.completedAt)
    .slice(0, 12)
  return {
    type: 'no-serial-order',
    transactions: [t, ...near.map((o) => o.invokedLine).reverse()],
    explanation: `${h.showTransaction(t)} does not fit into any serial order that respects real time, no matter which transactions wrote the values that it read. The transactions that completed before it do have such an order.`,
  }
}
