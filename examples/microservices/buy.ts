import { setTimeout as sleep } from 'node:timers/promises'
import { env } from './shared.ts'

const [id, item] = process.argv.slice(2)
const url = `http://127.0.0.1:${env.ORDERS_PORT}/orders`
const body = JSON.stringify({ id, item, cents: 2_500 })
const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
if (!response.ok) throw new Error(await response.text())
console.log(`${id} is placed`)

let state = 'new'
while (state !== 'shipped' && state !== 'rejected') {
  await sleep(100)
  state = await (await fetch(`${url}/${id}`)).text()
}
console.log(`${id} is ${state}`)
