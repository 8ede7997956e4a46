/** The orders service. It runs the saga, and offers the saga and locks to Python over Thrift. */
import { type AttemptContext, holdfast } from 'holdfast'
import { callThriftStep, serveThrift } from 'holdfast/thrift'

interface Order {
  readonly id: string
  readonly customer: string
  readonly item: string
  readonly cents: number
  readonly city: string
}

const { STOCK_PORT, ACCOUNTS_PORT, SHIPPING_PORT, ORDERS_PORT, ORDERS_DATABASE_URL } = process.env
const hf = holdfast(ORDERS_DATABASE_URL)

/**
 * If a service refuses, the earlier steps are compensated. Otherwise the transfer is confirmed at the end.
 */
const placeOrder = hf.saga('place-order', async (s, order: Order) => {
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

// The short lease lets the next process take over soon after a kill.
await hf.worker([placeOrder], { ttlMs: 2_000 }).start()
await serveThrift(hf, { port: Number(ORDERS_PORT), sagas: [placeOrder] })
