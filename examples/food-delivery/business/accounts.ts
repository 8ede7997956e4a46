import { type OwnTransaction, sql } from 'holdfast'

export interface Charge {
  readonly orderId: string
  readonly customer: string
  readonly totalCents: number
}

/** Reads a balance before an update. The default, `lockBalance`, also locks the row against other writers. */
export type ReadBalance = (tx: OwnTransaction, account: string) => Promise<number>

export const lockBalance: ReadBalance = async (tx, account) => {
  const [row] = await tx.lockRows('account', { id: account })
  if (row === undefined) throw new Error(`account ${account} does not exist`)
  return Number(row.balance_cents)
}

/** Charges the account, or records a declined payment if the balance is too low. */
export async function charge(
  tx: OwnTransaction,
  { orderId, customer, totalCents }: Charge,
  readBalance: ReadBalance = lockBalance,
): Promise<'charged' | 'declined'> {
  const balance = await readBalance(tx, customer)
  if (balance < totalCents) {
    await log(tx, customer, orderId, 'declined', 0)
    return 'declined'
  }
  await book(tx, customer, orderId, 'charge', -totalCents, balance)
  return 'charged'
}

/** Refunds an order. Returns false if the order was never charged. */
export async function refund(
  tx: OwnTransaction,
  orderId: string,
  readBalance: ReadBalance = lockBalance,
): Promise<boolean> {
  const [charged] = await tx.query(
    sql`select account, amount_cents from ledger where order_id = ${orderId} and kind = 'charge'`,
  )
  if (charged === undefined) return false
  const balance = await readBalance(tx, String(charged.account))
  await book(tx, String(charged.account), orderId, 'refund', -Number(charged.amount_cents), balance)
  return true
}

/** Updates the balance and adds the ledger entry. Both writes must commit together. */
async function book(
  tx: OwnTransaction,
  account: string,
  orderId: string,
  kind: string,
  amount: number,
  balance: number,
): Promise<void> {
  await tx.execute(sql`update account set balance_cents = ${balance + amount} where id = ${account}`)
  await log(tx, account, orderId, kind, amount)
}

async function log(tx: OwnTransaction, account: string, orderId: string, kind: string, amount: number) {
  await tx.execute(
    sql`insert into ledger (account, order_id, kind, amount_cents, at_ms)
      values (${account}, ${orderId}, ${kind}, ${amount}, ${Date.now()})`,
  )
}
