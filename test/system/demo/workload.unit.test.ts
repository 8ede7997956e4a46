import { expect, it } from 'vitest'
import { planWorkload } from '../../../examples/food-delivery/run/workload.ts'

it('derives the workload from the seed', () => {
  const firstPrices = (seed: number) => {
    const prices = planWorkload(10, seed).priceChanges()
    return Array.from({ length: 20 }, () => prices.next().value)
  }
  const plan = (seed: number) => ({ ...planWorkload(100, seed), priceChanges: firstPrices(seed) })
  expect(plan(3)).toEqual(plan(3))
  expect(plan(3)).not.toEqual(plan(4))
})

it('orders more than the stock and the balances can cover', () => {
  const { orders, dishes, accounts } = planWorkload(1000, 1)
  for (const { id, portions } of dishes) {
    const wanted = orders.filter((o) => o.dish === id).reduce((sum, o) => sum + o.quantity, 0)
    expect(wanted).toBeGreaterThan(portions)
  }
  for (const { id, openingCents } of accounts) {
    const cost = orders
      .filter((o) => o.customer === id)
      .reduce((sum, o) => sum + o.quantity * (dishes.find((d) => d.id === o.dish)?.priceCents ?? 0), 0)
    expect(cost).toBeGreaterThan(openingCents)
  }
})

it('assigns a unique key to each order', () => {
  const { orders } = planWorkload(500, 2)
  expect(new Set(orders.map((o) => o.key)).size).toBe(500)
})
