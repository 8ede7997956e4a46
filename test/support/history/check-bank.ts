import { malformedEvent, placeOfEvent } from './errors.ts'
import type { HistoryEvent } from './event.ts'
import { exactSum } from './exact-sum.ts'
import type { Anomaly, Verdict } from './verdict.ts'

export interface BankOptions {
  /** The expected sum of all balances. Default: the sum of the first read. */
  readonly total?: number
  /** Whether a balance may be below zero. Default false. */
  readonly negativeBalances?: boolean
}

const EXAMPLES_MAX = 16
/** An anomaly shows at most this many balances of a read. */
const SHOWN_MAX = 12

/**
 * Checks Jepsen's bank workload. A `read` returns a map from account to balance, and a `transfer` moves money
 * between accounts. Every successful read must therefore have the same total. Transfers are not checked.
 *
 * `valid` means that money was conserved in every read, not that the run was serializable.
 * @throws if the value of a read is not a map of numbers
 */
export function checkBank(operations: Iterable<HistoryEvent>, options: BankOptions = {}): Verdict {
  const anomalies: Anomaly[] = []
  let total = options.total === undefined ? undefined : exactSum([options.total])
  let totalFrom = options.total === undefined ? '' : 'the expected total'
  let index = 0
  let accounts: string | undefined
  let operationsSeen = 0
  for (const op of operations) {
    const at = index++
    if (op.type !== 'invoke') operationsSeen++
    if (op.type !== 'ok' || op.f !== 'read') continue
    const name = placeOfEvent(at)
    const balances = balancesOf(op, at)
    const report = (type: string, explanation: string): void => {
      if (anomalies.filter((a) => a.type === type).length >= EXAMPLES_MAX) return
      const read = showRead(balances)
      anomalies.push({
        type,
        explanation,
        operations: [
          { name, session: String(op.process), status: 'ok', operations: [read], completedAt: at },
        ],
      })
    }
    const amounts = checkBalances(balances, name, options, report)
    const seen = balances
      .map(([account]) => account)
      .sort()
      .join(', ')
    accounts ??= seen
    if (accounts !== seen)
      report('unexpected-accounts', `${name} read the accounts ${seen}, but an earlier read saw ${accounts}.`)
    if (amounts.length < balances.length) continue
    const sum = exactSum(amounts)
    if (total === undefined) {
      total = sum
      totalFrom = `the total of the first read (${name})`
    } else if (sum !== total) {
      report(
        'wrong-total',
        `${name} read balances that add up to ${sum}, but ${totalFrom} is ${total}. The read saw only one side of a transfer, or an update was lost.`,
      )
    }
  }
  const result = { anomalies, operations: operationsSeen }
  if (accounts === undefined)
    return { verdict: 'unknown', ...result, reason: 'no read succeeded, so the balances are unknown' }
  return { verdict: anomalies.length > 0 ? 'invalid' : 'valid', ...result }
}

/** Reports nil and negative balances. Returns the balances that are not nil. */
function checkBalances(
  balances: ReturnType<typeof balancesOf>,
  name: string,
  options: BankOptions,
  report: (type: string, explanation: string) => void,
): (number | bigint)[] {
  const amounts: (number | bigint)[] = []
  for (const [account, balance] of balances) {
    if (balance === null) {
      report('nil-balance', `${name} read nil as the balance of account ${account}.`)
      continue
    }
    amounts.push(balance)
    if (balance < 0 && options.negativeBalances !== true)
      report('negative-balance', `${name} read ${balance} in account ${account}.`)
  }
  return amounts
}

type AccountBalance = readonly [account: string, balance: number | bigint | null]

function balancesOf(read: HistoryEvent, at: number): AccountBalance[] {
  const balances = entries(read.value)
  if (balances === undefined) throw malformedEvent(at, 'a read must return a map from account to balance')
  return balances.map(([account, balance = null]) => {
    if (balance !== null && typeof balance !== 'bigint' && !Number.isFinite(balance))
      throw malformedEvent(at, `balance of account ${account} is not a number`)
    return [account, balance] as AccountBalance
  })
}

function showRead(balances: readonly AccountBalance[]): string {
  const shown = balances.slice(0, SHOWN_MAX).map(([account, balance]) => `${account}: ${balance ?? 'nil'}`)
  return `read { ${shown.join(', ')}${balances.length > SHOWN_MAX ? ', …' : ''} }`
}

function entries(value: unknown): [string, unknown][] | undefined {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined
  return Object.entries(value)
}
