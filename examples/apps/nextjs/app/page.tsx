import { refresh } from 'next/cache'
import { connection } from 'next/server'
import { Suspense } from 'react'
import { checkout, hf } from '@/lib/shop'

async function order(form: FormData) {
  'use server'
  const dish = String(form.get('dish'))
  await hf.once({ scope: 'guest', idempotencyKey: String(form.get('key')), input: dish }, async (tx) => {
    await checkout.start(tx, dish)
  })
  refresh() // the next order needs a new key
}

export default function Page() {
  return (
    <Suspense>
      <OrderForm />
    </Suspense>
  )
}

async function OrderForm() {
  await connection() // each visitor needs a key of their own
  return (
    <form action={order}>
      <input type="hidden" name="key" value={crypto.randomUUID()} />
      <input name="dish" aria-label="Dish" required />
      <button type="submit">Order</button>
    </form>
  )
}
