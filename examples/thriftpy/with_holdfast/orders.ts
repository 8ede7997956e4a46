/** The orders service. It runs the saga, and offers the saga and locks to Python over Thrift. */
import { type AttemptContext, callThriftStep, postgres, saga, sagaRunner, serveThrift } from 'holdfast/legacy'
import pg from 'pg'

interface Order {
  readonly id: string
  readonly customer: string
  readonly item: string
  readonly cents: number
  readonly city: string
}

const { STOCK_PORT, ACCOUNTS_PORT, SHIPPING_PORT, ORDERS_PORT, ORDERS_DATABASE_URL } = process.env

/**
 * If a service refuses, the earlier steps are compensated. Otherwise the transfer is confirmed at the end.
 */
const placeOrder = saga('place-order', async (s, order: Order) => {
  await s.thrift('reserve', {
    url: `thrift://127.0.0.1:${STOCK_PORT}/reserve`,
    input: order,
    compensate: true,
  })
  await s.tcc('transfer', {
    try: transfer('try', order),
    confirm: transfer('confirm', order),
    cancel: transfer('cancel', order),
  })
  await s.thrift('ship', { url: `thrift://127.0.0.1:${SHIPPING_PORT}/ship`, input: order, compensate: true })
})

function transfer(phase: 'try' | 'confirm' | 'cancel', input: Order) {
  return async ({ caller, step, epoch, signal }: AttemptContext): Promise<void> => {
    const url = `thrift://127.0.0.1:${ACCOUNTS_PORT}/transfer`
    await callThriftStep(url, { saga: caller, step, phase, epoch, input, signal })
  }
}

const store = postgres(new pg.Pool({ connectionString: ORDERS_DATABASE_URL }))
// The short lease lets the next process take over soon after a kill.
sagaRunner(store, { sagas: [placeOrder], ttlMs: 2_000 })
await serveThrift(store, { port: Number(ORDERS_PORT), sagas: [placeOrder] })
