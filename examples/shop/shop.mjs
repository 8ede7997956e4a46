import { randomUUID } from 'node:crypto'
import express from 'express'
import { openDatabase } from './database.mjs'

const UNIQUE_VIOLATION = '23505'

/** Opens a shop with four race conditions. `repaired` fixes them with a unique constraint and row locks. */
export async function openShop({ repaired }) {
  const database = await openDatabase({ uniqueEmail: repaired })
  const locked = repaired ? { lock: { mode: 'for_no_key_update' } } : {}
  const { manager } = database
  const app = express().use(express.json())

  async function signedIn(request, response, next) {
    request.customer = await manager.findOneBy('customer', { token: request.get('authorization') ?? '' })
    if (request.customer === null) response.sendStatus(401)
    else next()
  }

  app.post('/customers', async ({ body: { email } }, response) => {
    if (await manager.findOneBy('customer', { email })) return response.sendStatus(409)
    const token = randomUUID()
    try {
      await manager.insert('customer', { email, token })
    } catch (error) {
      if (error.code === UNIQUE_VIOLATION) return response.sendStatus(409)
      throw error
    }
    response.status(201).json({ token })
  })

  app.get('/products/:sku', async ({ params: { sku } }, response) => {
    response.json(await manager.findOneBy('product', { sku }))
  })

  app.post('/products/:sku/restock', async ({ params: { sku }, body }, response) => {
    await manager.increment('product', { sku }, 'stock', body.count)
    response.sendStatus(204)
  })

  app.post('/products/:sku/buy', signedIn, async ({ params: { sku }, customer }, response) => {
    const status = await database.transaction(async (tx) => {
      const product = await tx.findOne('product', { where: { sku }, ...locked })
      if (!product?.stock) return 422
      await tx.update('product', { sku }, { stock: product.stock - 1 })
      await tx.insert('purchase', { sku, customerId: customer.id })
      return 201
    })
    response.sendStatus(status)
  })

  app.post('/coupons/:code/redeem', signedIn, async ({ params: { code }, customer }, response) => {
    const status = await database.transaction(async (tx) => {
      const coupon = await tx.findOne('coupon', { where: { code }, ...locked })
      if (coupon === null || (await tx.countBy('redemption', { code })) >= coupon.usesMax) return 422
      await tx.insert('redemption', { code, customerId: customer.id })
      return 201
    })
    response.sendStatus(status)
  })

  return { app, close: () => database.destroy() }
}
