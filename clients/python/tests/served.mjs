/** test_client.py runs this program: sagas that are written in TypeScript, and a generator of extreme ids. */
import { HoldfastError, holdfast } from 'holdfast'
import { serveThrift } from 'holdfast/thrift'

const [store, token] = process.argv.slice(2)
const hf = holdfast(store)

const refuse = hf.saga('refuse', (s) =>
  s.step('pay', () => {
    throw new HoldfastError('STEP_REFUSED', { reason: 'no_money', details: { missing: 4711 } })
  }),
)
const sagas = [
  refuse,
  hf.saga('parent', (s) => s.child('child', refuse, undefined)),
  hf.saga('echo', async (s, input) => ({ input, signal: await s.receive('go') })),
  hf.saga('index', async (_, page) => page, { debounce: { key: (page) => page.id, periodMs: 2_000 } }),
  hf.saga('broken', async (s) => {
    s.report({ stage: 'reserve' })
    throw new Error(new Error('sold out').stack)
  }),
]
const ids = {
  ready: async () => {},
  next: async () => 0n,
  fill: async (array) => array.set([0n, 2n ** 53n + 1n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 64n - 1n]),
  decode: (id) => ({ instance: Number(id >> 48n), sequence: id % 2n ** 48n }),
}

await hf.worker(sagas).start()
const { port } = await serveThrift(hf, { port: 0, token, work: sagas, ids, maxPayloadBytes: 200_000 })
console.log(port)
