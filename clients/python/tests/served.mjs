/** test_client.py passes this module to `holdfast serve`. */
import { holdfast } from 'holdfast'

const hf = holdfast(process.env.HOLDFAST_STORE)

export const echo = hf.saga('echo', async (s, input) => ({ input, signal: await s.receive('go') }))

export const broken = hf.saga('broken', async () => {
  throw new Error(new Error('sold out').stack)
})

export const ids = {
  next: async () => 0n,
  fill: async (array) => array.set([0n, 2n ** 53n + 1n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 64n - 1n]),
}
