import { sql } from 'holdfast'
import { charge, lockBalance, type ReadBalance, refund } from '../business/accounts.ts'
import type { HoldfastService } from './context.ts'
import { defineTopics, QUICK_RETRY } from './topics.ts'

/** The payment service: charges and refunds accounts. */
export const payment: HoldfastService = (hf, without) => {
  const { orders, answers } = defineTopics(hf)
  const readBalance = without === 'lock' ? readBalanceUnlocked : lockBalance
  const charges = orders.consumer(
    'payment',
    {
      async placed(tx, order) {
        await answers.publish(tx, await charge(tx, order, readBalance), { orderId: order.orderId })
      },
      async cancelled(tx, { orderId, refund: isCharged }) {
        if (isCharged && (await refund(tx, orderId, readBalance)))
          await answers.publish(tx, 'refunded', { orderId })
      },
    },
    QUICK_RETRY,
  )
  return { work: [charges] }
}

const readBalanceUnlocked: ReadBalance = async (tx, account) => {
  const [row] = await tx.query(sql`select balance_cents from account where id = ${account}`)
  return Number(row?.balance_cents)
}
