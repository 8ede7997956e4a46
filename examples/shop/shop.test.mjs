// An ordinary test, which does not detect the race conditions. Set SHOP=repaired to test the repaired shop.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { openShop } from './shop.mjs'

test('a customer signs up, buys a lamp and redeems a coupon', async (t) => {
  const shop = await openShop({ repaired: process.env.SHOP === 'repaired' })
  const server = shop.app.listen(0, '127.0.0.1')
  t.after(() => Promise.all([server.close(), shop.close()]))
  await once(server, 'listening')
  const url = `http://127.0.0.1:${server.address().port}`
  const headers = { 'content-type': 'application/json' }
  const post = (path, body = {}) => fetch(url + path, { method: 'POST', headers, body: JSON.stringify(body) })

  headers.authorization = (await (await post('/customers', { email: 'ada@example.com' })).json()).token
  assert.equal((await post('/products/lamp/buy')).status, 201)
  assert.equal((await post('/products/lamp/restock', { count: 10 })).status, 204)
  assert.equal((await post('/coupons/WELCOME/redeem')).status, 201)
  assert.equal((await post('/coupons/WELCOME/redeem')).status, 422)
  assert.equal((await (await fetch(`${url}/products/lamp`)).json()).stock, 14)
})
