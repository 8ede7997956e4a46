/** Stands in for a payment provider. A real one must treat calls with the same idempotency key as one. */
import { HoldfastError } from 'holdfast'

export async function charge(card: string, key: string) {
  if (card === 'declined') throw new HoldfastError('STEP_REFUSED', { reason: 'card_declined' })
  console.log(`charged ${key}`)
}

export async function refund(key: string) {
  console.log(`refunded ${key}`)
}
