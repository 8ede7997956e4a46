import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { callStep } from 'holdfast/http'
import { callThriftStep } from 'holdfast/thrift'
import { expect, it, onTestFinished } from 'vitest'
import { fc } from '#support/random/fast-check'
import { decodeResult, encodeResult } from '../../src/core/validation/codec.ts'
import { memberText } from '../../src/core/validation/json.ts'
import { decodeThriftMessage, encodeThriftMessage, KIND } from '../../src/primitives/thrift/binary.ts'
import { inTransport } from '../../src/primitives/thrift/frames.ts'
import { holdfastStep } from '../../src/primitives/thrift/idl.ts'

const TAGGED = { 'holdfast-encoding': 'tagged' }
const reference = (value: number) => ({ $holdfast: 'reference', value })
const doubling = [['x'], ...Array.from({ length: 40 }, (_, n) => [reference(n + 1), reference(n + 1)])]

async function receive(json: string | null, headers = {}): Promise<unknown> {
  const fetch = async () => new Response(`{"result":${json}}`, { headers })
  return (await callStep('http://a', { saga: 's', step: 's', phase: 'do', epoch: 1n, fetch })).result
}

it('keeps plain JSON from a service that does not use Holdfast unchanged, even after it is stored in the journal', async () => {
  const value = { doubling, _parsers: 1, rows: 2, at: { $holdfast: 'Date', value: null } }
  expect(decodeResult(encodeResult('result', await receive(JSON.stringify(value)), 100_000))).toEqual(value)
})

it('decodes tagged values if the response declares them, including a cycle', async () => {
  const order = { at: new Date(5), lines: [] as object[] }
  order.lines.push({ order })
  expect(await receive(encodeResult('result', order, 1_000), TAGGED)).toEqual(order)
})

it.each([
  ['nested references that would expand to a huge value', JSON.stringify(doubling), TAGGED],
  [
    'nested references that would expand to a huge value, followed by a cycle',
    JSON.stringify([...doubling, reference(0)]),
    TAGGED,
  ],
  ['an integer that would be rounded', '9007199254740993', {}],
])("rejects a participant's response that contains %s", async (_, json, headers) => {
  await expect(receive(json, headers).then(() => 'accepted')).rejects.toMatchObject({
    code: 'STEP_RESPONSE_INVALID',
  })
})

it.each([{}, { message: { toString: 1 } }, { details: [1] }])(
  'keeps a refusal, and leaves out its malformed fields: %j',
  async (fields) => {
    const error = { code: 'STEP_REFUSED', reason: 'no_money', ...fields }
    const fetch = async () => Response.json({ error }, { status: 409 })
    const call = callStep('http://a', { saga: 's', step: 's', phase: 'do', epoch: 1n, fetch })
    await expect(call).rejects.toMatchObject({
      code: 'STEP_REFUSED',
      message: expect.stringMatching(/: no_money$/),
    })
    await expect(call).rejects.not.toHaveProperty('details.details')
  },
)

it("keeps the digits of a large integer in a refusal's details, over HTTP and Thrift", async () => {
  const detailsJson = `{"id":4611686018427387905,"limit":${2 ** 62}}`
  const body = `{"error":{"code":"STEP_REFUSED","reason":"taken","details":${detailsJson}}}`
  const server = createServer((socket) =>
    socket.once('data', (request: Buffer) => {
      const header = { ...decodeThriftMessage(request), kind: KIND.reply }
      const refused = { reason: 'taken', detailsJson }
      socket.end(inTransport(encodeThriftMessage(header, holdfastStep.reply, { refused }), 'buffered'))
    }),
  ).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close())
  const call = { saga: 's', step: 's', phase: 'do', epoch: 1n } as const
  const outcomes = await Promise.allSettled([
    callStep('http://a', { ...call, fetch: async () => new Response(body, { status: 409 }) }),
    callThriftStep(`thrift://127.0.0.1:${(server.address() as AddressInfo).port}/a`, call),
  ])
  const reason = { details: { details: { id: '4611686018427387905', limit: 2 ** 62 } } }
  expect(outcomes).toMatchObject([{ reason }, { reason }])
})

it('does not fail a call because the Thrift server has closed a pooled connection', async () => {
  const server = createServer((socket) =>
    socket.once('data', (request: Buffer) => {
      const header = { ...decodeThriftMessage(request), kind: KIND.reply }
      const reply = encodeThriftMessage(header, holdfastStep.reply, {
        success: { resultJson: '1', repeated: false },
      })
      socket.once('data', () => socket.destroy()).write(inTransport(reply, 'buffered'))
    }),
  ).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close())
  const url = `thrift://127.0.0.1:${(server.address() as AddressInfo).port}/a`
  for (const saga of ['first', 'second'])
    expect(await callThriftStep(url, { saga, step: 's', phase: 'do', epoch: 1n })).toMatchObject({
      result: 1,
    })
})

it('memberText extracts the raw text of a top-level property from any JSON object', async () => {
  await fc.assert(
    fc.property(fc.json(), fc.json(), (other, result) => {
      const json = ` {"a":${other}, "r\\u0065sult" : ${result} ,"z":{"result":${other}}}`
      expect(memberText(json, 'result')).toBe(result)
    }),
  )
})
