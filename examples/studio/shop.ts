/** Runs the four food-delivery services in one process and one store, with injectable network faults. */

import { sql } from 'holdfast'
import { internalsOf } from '../../src/api/internals.ts'
import { startRuntime } from '../food-delivery/holdfast/runtime.ts'
import { delivery } from '../food-delivery/saga/delivery.ts'
import { order } from '../food-delivery/saga/order.ts'
import { payment } from '../food-delivery/saga/payment.ts'
import { restaurant } from '../food-delivery/saga/restaurant.ts'
import { SERVICES } from '../food-delivery/shared/domain.ts'
import { serve } from '../food-delivery/shared/http.ts'
import { openHoldfast } from '../food-delivery/shared/open-holdfast.ts'
import { openQueue } from '../food-delivery/shared/queue.ts'
import { createTables } from '../food-delivery/shared/schema.ts'

/** Receives a request's headers and body as text. To intercept the request, throw or return a response. */
export type Fault = (service: string, request: string) => Response | Promise<Response> | undefined

export type Shop = Awaited<ReturnType<typeof openShop>>

const PRICE_CENTS = 1_250

/** `url` names an empty PostgreSQL database. The shop opens without couriers. */
export async function openShop(url: string) {
  const database = { kind: 'postgres', url } as const
  const queue = await openQueue(database)
  const { broker } = queue
  const setup = await openHoldfast(database)
  await setup.transaction(async (tx) => {
    for (const statement of SERVICES.flatMap((name) => createTables(name, 'postgres')))
      await tx.execute(statement)
    await tx.execute("insert into account values ('ada', 900000, 900000), ('broke', 0, 0)")
    await tx.execute("insert into dish values ('ramen', 1000, 1000)")
    await tx.execute(sql`insert into menu values ('ramen', ${PRICE_CENTS}, null, 1)`)
  })

  const faults = new Map<string, Fault>()
  const send: typeof fetch = async (input, init) => {
    const { hostname, pathname } = new URL(String(input))
    const request = `${pathname} ${[...new Headers(init?.headers)]} ${init?.body}`
    const fault = faults.get(/order-\d+/.exec(request)?.[0] ?? '')
    return fault?.(hostname, request) ?? fetch(`http://127.0.0.1:${port}${pathname}`, init)
  }
  let shopHf = setup
  const service = await startRuntime(
    { database, broker, losesCommit: undefined },
    (hf, injectCommitFault) => {
      shopHf = hf
      const all = [order, payment, restaurant, delivery].map((define) =>
        define(hf, { fetch: send, injectCommitFault, without: undefined, courierAttempts: 5 }),
      )
      return {
        work: all.flatMap(({ work }) => work),
        routes: Object.assign({}, ...all.map(({ routes }) => routes)),
        handlers: Object.assign({}, ...all.map(({ handlers }) => handlers)),
        stop: async () => void (await Promise.all(all.map((one) => one.stop?.()))),
      }
    },
  )
  await setup.close()
  const { port, server } = await serve(service.routes, {
    handlers: service.handlers ?? {},
    losesAnswer: () => false,
  })

  const { store, outbox } = internalsOf('shop', shopHf)
  let nextNumber = 1001
  return {
    hf: shopHf,
    store,
    broker,
    outbox,
    /** Places orders as a customer does, and returns their ids. */
    async place(count: number, { customer = 'ada', fault }: { customer?: string; fault?: Fault } = {}) {
      const ids: string[] = []
      while (ids.length < count) {
        const key = `order-${nextNumber++}`
        if (fault !== undefined) faults.set(key, fault)
        const response = await send('http://order/orders', {
          method: 'POST',
          headers: { 'idempotency-key': key },
          body: JSON.stringify({
            customer,
            dish: 'ramen',
            quantity: 2,
            priceCents: PRICE_CENTS,
            menuVersion: 1,
          }),
        })
        ids.push(((await response.json()) as { orderId: string }).orderId)
      }
      return ids
    },
    async close() {
      server.close().closeAllConnections()
      await service.stop()
      await queue.close()
    },
  }
}
