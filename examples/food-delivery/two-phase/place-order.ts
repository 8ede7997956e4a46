/** Three ways to commit an order's changes to the payment and restaurant databases. */
import { randomUUID } from 'node:crypto'
import { type OwnTransaction, sql } from 'holdfast'
import type { TwoPhaseCoordinator } from 'holdfast/two-phase'
import { failpoint, internalsOf } from '../fault-hooks.ts'
import type { Hf } from '../shared/open-holdfast.ts'
import type { Order } from './orders.ts'

export type Mode = 'naive' | 'holdfast' | 'without-decision'

export type Databases = Readonly<Record<'payment' | 'restaurant', Hf>>

/** A business rule rejects the order, so all of its changes must be undone. */
export class Refused extends Error {}

async function charge(tx: OwnTransaction, { id, account, totalCents }: Order): Promise<void> {
  const [row] = await tx.lockRows('account', { id: account })
  if (row === undefined || Number(row.balance_cents) < totalCents) throw new Refused('not enough money')
  await tx.execute(
    sql`update account set balance_cents = balance_cents - ${totalCents} where id = ${account}`,
  )
  await tx.execute(
    sql`insert into ledger (order_id, account, amount_cents) values (${id}, ${account}, ${-totalCents})`,
  )
}

async function reserve(tx: OwnTransaction, { id, dish, quantity }: Order): Promise<void> {
  const [row] = await tx.lockRows('dish', { id: dish })
  if (row === undefined || Number(row.portions_left) < quantity) throw new Refused('sold out')
  await tx.execute(sql`update dish set portions_left = portions_left - ${quantity} where id = ${dish}`)
  await tx.execute(sql`insert into ticket (order_id, dish, quantity) values (${id}, ${dish}, ${quantity})`)
}

/** Commits the charge and the reservation atomically. */
export async function placeWithHoldfast(
  twoPhase: TwoPhaseCoordinator<Databases>,
  order: Order,
): Promise<void> {
  await twoPhase.transaction(async (tx) => {
    await charge(tx.payment, order)
    await reserve(tx.restaurant, order)
  })
}

/** Commits the charge, then the reservation. Refunds the charge if the reservation is refused. */
export async function placeNaively({ payment, restaurant }: Databases, order: Order): Promise<void> {
  await payment.transaction((tx) => charge(tx, order))
  await failpoint('demo.between')
  try {
    await restaurant.transaction((tx) => reserve(tx, order))
  } catch (error) {
    if (!(error instanceof Refused)) throw error
    await failpoint('demo.refunding')
    await payment.transaction(async (tx) => {
      const { account, totalCents, id } = order
      await tx.execute(
        sql`update account set balance_cents = balance_cents + ${totalCents} where id = ${account}`,
      )
      await tx.execute(sql`delete from ledger where order_id = ${id}`)
    })
    throw error
  }
}

const NO_RECEIPT = { last: sql`select 1` }

/** Prepares and commits both transactions, but does not record the commit decision. */
export async function placeWithoutDecision({ payment, restaurant }: Databases, order: Order): Promise<void> {
  const id = randomUUID()
  const branches = [
    await prepared(payment).prepare(`demo:${id}:payment`, (tx) => charge(tx, order), NO_RECEIPT),
  ]
  try {
    branches.push(
      await prepared(restaurant).prepare(`demo:${id}:restaurant`, (tx) => reserve(tx, order), NO_RECEIPT),
    )
  } catch (error) {
    for (const branch of branches) await branch.rollback()
    throw error
  }
  for (const [i, branch] of branches.entries()) {
    if (i > 0) await failpoint('demo.between-commits')
    await branch.commit()
  }
}

/** Rolls back all abandoned transactions, because recovery cannot know which of them should commit. */
export async function recoverWithoutDecision({ payment, restaurant }: Databases): Promise<void> {
  for (const hf of [payment, restaurant]) {
    for (const { gid, ageMs } of (await prepared(hf).list('demo:')).transactions) {
      if (ageMs > 1_000) await prepared(hf).rollback(gid)
    }
  }
}

function prepared(hf: Hf) {
  const { store } = internalsOf('demo', hf)
  if (store.prepared === undefined) throw new Error('the store does not support prepared transactions')
  return store.prepared
}
