import { type OwnTransaction, sql } from 'holdfast'
import * as v from 'valibot'
import { TRIP_FEE_CENTS } from '../shared/domain.ts'
import { Int8 } from '../shared/schema.ts'

const Courier = v.object({ id: v.string(), trips: v.number(), earned_cents: Int8 })

/** Sends the courier with the fewest trips. */
export async function sendCourier(tx: OwnTransaction, orderId: string): Promise<void> {
  const [courier] = await tx.lockRows('courier', sql`1 = 1`, {
    orderBy: ['trips', 'id'],
    limit: 1,
    schema: Courier,
  })
  if (courier === undefined) throw new Error('there are no couriers')
  await tx.execute(
    sql`update courier set trips = ${courier.trips + 1},
      earned_cents = ${courier.earned_cents + TRIP_FEE_CENTS} where id = ${courier.id}`,
  )
  await tx.execute(
    sql`insert into delivery (order_id, courier, fee_cents, at_ms)
      values (${orderId}, ${courier.id}, ${TRIP_FEE_CENTS}, ${Date.now()})`,
  )
}
