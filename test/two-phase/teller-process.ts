/** Runs keyed transfers, four at a time, and prints each result. It kills itself at the given failpoint. */
import { holdfast, silentLog, sql } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import { failpoints } from '../../src/api/testing/index.ts'

export interface TellerPlan {
  readonly eu: string
  readonly us: string
  /** Each amount is its own idempotency key. Even amounts go to `us`, and odd amounts to `eu`. */
  readonly amounts: number[]
  readonly killAt?: string | undefined
}

const plan: TellerPlan = JSON.parse(process.argv[2] as string)
const [eu, us] = [holdfast(plan.eu, { log: silentLog }), holdfast(plan.us, { log: silentLog })]
const both = createTwoPhase(eu, { eu, us }, { recovery: { inDoubtTimeoutMs: 3_000 } })
let hasMoved = false
if (plan.killAt) failpoints.arm(plan.killAt, () => void (hasMoved && process.kill(process.pid, 'SIGKILL')))

function transfer(amount: number): Promise<string> {
  return both.once({ scope: 'test', idempotencyKey: `transfer-${amount}`, input: amount }, async (tx) => {
    const [from, to] = amount % 2 === 0 ? [tx.eu, tx.us] : [tx.us, tx.eu]
    const receipt = crypto.randomUUID()
    for (const side of [from, to]) {
      const change = side === from ? -amount : amount
      await side.execute(sql`update account set balance = balance + ${change} where id = ${1 + (amount % 3)}`)
      await side.execute(sql`insert into entry values (${amount}, ${receipt})`)
    }
    hasMoved = true
    return receipt
  })
}

async function serve(): Promise<void> {
  for (let amount = plan.amounts.shift(); amount !== undefined; amount = plan.amounts.shift())
    console.log(JSON.stringify({ amount, receipt: await transfer(amount) }))
}

await Promise.all([serve(), serve(), serve(), serve()])
for (const hf of [eu, us]) await hf.close()
