/** Runs a saga with one call and one attempt. It is a separate process, because Node reads NODE_EXTRA_CA_CERTS only when it starts. */
import dns from 'node:dns'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { holdfast } from 'holdfast'

const [store, url = '', timeoutMs] = process.argv.slice(2)

// The first `fetch` of a process can miss a TLS alert, and then uses up an attempt. See docs/services/participants.md.
const other = createServer((_, response) => response.setHeader('connection', 'close').end())
await once(other.listen(0, '127.0.0.1'), 'listening')
await fetch(`http://127.0.0.1:${(other.address() as AddressInfo).port}`)
other.close()

// Resolve every host name to these two addresses. The tests use only one name, and otherwise IP addresses.
const addresses = ['127.0.0.2', '127.0.0.1'].map((address) => ({ address, family: 4 }))
Object.assign(dns, {
  lookup: (_host: string, _options: object, done: (error: null, found: object) => void) =>
    setImmediate(done, null, addresses),
})

const hf = holdfast(store)
const call = {
  url,
  compensate: false,
  timeoutMs: Number(timeoutMs),
  retry: { maxAttempts: 1, maxDelayMs: 200 },
}
const checkout = hf.saga('checkout', (s) =>
  url.startsWith('http') ? s.http('charge', call) : s.thrift('charge', call),
)
await hf.worker([checkout]).start()
const state = await checkout.run(undefined).then(
  () => 'completed',
  () => 'failed',
)
console.log(JSON.stringify({ state }))
