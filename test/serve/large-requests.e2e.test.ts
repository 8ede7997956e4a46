import { expect, it } from 'vitest'
import { startWork } from '../../src/primitives/thrift/idl.ts'
import { serve } from '../cli/serving.ts'

it('rejects a transaction with 600,000 steps within a heap of 256 MB', async () => {
  const { client } = await serve({ services: {} }, ['--max-old-space-size=256'])
  const inputJson = JSON.stringify({ steps: Array(600_000).fill({}) })
  expect(await client.call(startWork, { name: 'transaction', id: 'wide', inputJson })).toMatchObject({
    invalid: { code: 'PAYLOAD_INVALID', message: expect.stringMatching(/\$\.steps: [^;]*<=100\)$/) },
  })
})
