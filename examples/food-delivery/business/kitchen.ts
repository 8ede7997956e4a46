import { type OwnTransaction, sql } from 'holdfast'
import * as v from 'valibot'
import type { Hf } from '../shared/open-holdfast.ts'
import { Int8 } from '../shared/schema.ts'
import { readMenu, tryUpdateMenu } from './menu.ts'
import type { Order } from './orders.ts'

export const Ticket = v.object({
  id: Int8,
  order_id: v.string(),
  dish: v.string(),
  quantity: v.number(),
  price_cents: v.number(),
  menu_version: Int8,
  state: v.string(),
  /** The address of the saga step that waits for the reply. Null outside the saga flow. */
  asked_by: v.nullable(v.string()),
})
export type Ticket = v.InferOutput<typeof Ticket>

export type KitchenAnswer = 'accepted' | 'sold-out' | 'price-changed'

/**
 * The stock check and the price check that run before the kitchen accepts an order. `--without lock` and
 * `--without version` each replace one of these checks.
 */
export interface TicketChecks {
  /** Returns the stock of a dish. `seen` is the stock that the cook read before the transaction. */
  readonly portionsLeft: (tx: OwnTransaction, dish: string, seen: number) => Promise<number>
  /** Records the sale. Returns false if the current price differs from the price on the ticket. */
  readonly sell: (tx: OwnTransaction, ticket: Ticket) => Promise<boolean>
}

export function safeChecks(hf: Hf): TicketChecks {
  return { portionsLeft: lockPortions, sell: (tx, ticket) => sellAtSeenPrice(hf, tx, ticket) }
}

/** Queues an order for the cooks. */
export async function createTicket(tx: OwnTransaction, order: Order, askedBy: string | null = null) {
  const { orderId, dish, quantity, priceCents, menuVersion } = order
  await tx.execute(
    sql`insert into ticket (order_id, dish, quantity, price_cents, menu_version, state, asked_by, at_ms)
      values (${orderId}, ${dish}, ${quantity}, ${priceCents}, ${menuVersion}, 'new', ${askedBy}, ${Date.now()})`,
  )
}

/** Reads the stock without a lock, so the value may be stale when the cook decides. */
export const selectStock = (dish: string) => sql`select portions_left from dish where id = ${dish}`

/**
 * Accepts or refuses a ticket (an order in the kitchen's queue) and records the decision. Returns undefined
 * if the ticket is no longer in the state `new`.
 */
export async function decideTicket(
  tx: OwnTransaction,
  ticket: Ticket,
  seenPortions: number,
  checks: TicketChecks,
): Promise<KitchenAnswer | undefined> {
  const [current] = await tx.lockRows('ticket', { id: ticket.id }, { schema: Ticket })
  if (current?.state !== 'new') return undefined
  const answer = await trySell(tx, ticket, seenPortions, checks)
  await tx.execute(sql`update ticket set state = ${answer}, at_ms = ${Date.now()} where id = ${ticket.id}`)
  return answer
}

async function trySell(
  tx: OwnTransaction,
  ticket: Ticket,
  seenPortions: number,
  { portionsLeft, sell }: TicketChecks,
): Promise<KitchenAnswer> {
  const { dish, quantity } = ticket
  const left = await portionsLeft(tx, dish, seenPortions)
  if (left < quantity) return 'sold-out'
  if (!(await sell(tx, ticket))) return 'price-changed'
  await tx.execute(sql`update dish set portions_left = ${left - quantity} where id = ${dish}`)
  return 'accepted'
}

/** Returns the portions of an order to stock. The result is false if the order has no accepted ticket. */
export async function returnPortions(tx: OwnTransaction, orderId: string): Promise<boolean> {
  const [ticket] = await tx.lockRows('ticket', { order_id: orderId, state: 'accepted' }, { schema: Ticket })
  if (ticket === undefined) return false
  const left = await lockPortions(tx, ticket.dish)
  await tx.execute(sql`update dish set portions_left = ${left + ticket.quantity} where id = ${ticket.dish}`)
  await tx.execute(sql`update ticket set state = 'returned' where id = ${ticket.id}`)
  return true
}

/** Withdraws an order from the kitchen, before or after a cook has accepted it. */
export async function withdrawTicket(tx: OwnTransaction, orderId: string): Promise<void> {
  const withdrawn = await tx.execute(
    sql`update ticket set state = 'withdrawn' where order_id = ${orderId} and state = 'new'`,
  )
  if (withdrawn === 0) await returnPortions(tx, orderId)
}

/** Reads the stock and locks its row, so that the value stays valid until the transaction ends. */
async function lockPortions(tx: OwnTransaction, dish: string): Promise<number> {
  const [row] = await tx.lockRows('dish', { id: dish })
  if (row === undefined) throw new Error(`dish ${dish} does not exist`)
  return Number(row.portions_left)
}

/**
 * Sells a dish only at the price that the customer saw, using the menu's version as an optimistic lock.
 * Other sales also increment the version, so a conflict is retried as long as the price is unchanged.
 */
async function sellAtSeenPrice(hf: Hf, tx: OwnTransaction, ticket: Ticket): Promise<boolean> {
  const { dish, order_id, price_cents } = ticket
  let version = String(ticket.menu_version)
  while (!(await tryUpdateMenu(hf, tx, dish, version, { last_order: order_id }))) {
    const menu = await readMenu(hf, tx, dish)
    if (menu.priceCents !== price_cents) return false
    version = menu.version
  }
  await logSale(tx, ticket)
  return true
}

export async function logSale(tx: OwnTransaction, { dish, order_id, price_cents }: Ticket): Promise<void> {
  await tx.execute(
    sql`insert into menu_log (dish, kind, price_cents, order_id)
      values (${dish}, 'accepted', ${price_cents}, ${order_id})`,
  )
}
