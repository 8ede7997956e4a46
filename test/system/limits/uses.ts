/** Each function passes a value through one capability, and throws unless the value arrives whole. */
import assert from 'node:assert/strict'
import {
  ALL_CALLERS,
  type BatchConsumerOptions,
  defineSagaReplies,
  type Holdfast,
  type JobOptions,
  type OnceRequest,
  type OwnTransaction,
  type PublishOptions,
  replyToSaga,
  type SagaContext,
  sagaHandler,
  type WorkDefinition,
} from 'holdfast'
import { callStep, idempotent, sagaStep } from 'holdfast/http'
import { createReplica, handlePeerRequest, httpPeer } from 'holdfast/replica'
import { serveThrift } from 'holdfast/thrift'
import { z } from 'zod'
import { encodeThriftMessage, KIND } from '../../../src/primitives/thrift/binary.ts'
import { ClientConnection } from '../../../src/primitives/thrift/client-connection.ts'
import { readWork } from '../../../src/primitives/thrift/idl.ts'

export type Hf = Holdfast<OwnTransaction>

const NEVER_MS = 600_000
const events = { sent: z.unknown() }

const loggedErrors: string[] = []
export const log = {
  warn() {},
  error: (_message: string, { err }: { err?: { code: string; message: string } }) =>
    loggedErrors.push(`${err?.code}: ${err?.message}`),
}

/** Returns a list with exactly this size as JSON. Small rows need far more memory than a text of that size. */
export function rowsOf(bytes: number): unknown[] {
  const rowBytes = '{"id":1000000,"paid":true},'.length
  const count = Math.floor((bytes - '[""]'.length) / rowBytes)
  const rows: unknown[] = Array.from({ length: count }, (_, n) => ({ id: 1_000_000 + n, paid: true }))
  rows.push('x'.repeat(bytes - '[""]'.length - count * rowBytes))
  return rows
}

export function bytesOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value))
}

/** A large value can block the event loop of a busy machine for longer than the default lease. */
function drain(hf: Hf, ...work: WorkDefinition[]): Promise<unknown> {
  return hf.worker(work, { ttlMs: NEVER_MS }).drain({ timeoutMs: NEVER_MS })
}

interface EventUse extends PublishOptions {
  readonly data?: unknown
  readonly topic?: string
  readonly consumer?: string
  readonly key?: string
}

export async function handleEvent(hf: Hf, use: EventUse): Promise<void> {
  const { data = null, topic: name = 't', consumer = 'c', key = 'k', ...options } = use
  const topic = hf.topic(name, { events, key: () => key })
  const handled: unknown[] = []
  const handler = topic.consumer(consumer, { sent: (_tx, received) => handled.push(received) })
  await topic.publish(hf, 'sent', data, options)
  await drain(hf, handler)
  assert.deepEqual(handled, [data])
}

/** Throws unless all events arrive in one batch. */
export async function handleBatch(hf: Hf, count: number, options?: BatchConsumerOptions): Promise<void> {
  const topic = hf.topic('t', { events, key: () => 'k' })
  const sizes: number[] = []
  const consumer = topic.batchConsumer('c', (_tx, batch) => sizes.push(batch.length), options)
  await hf.transaction(async (tx) => {
    for (let n = 0; n < count; n++) await topic.publish(tx, 'sent', n)
  })
  await drain(hf, consumer)
  if (sizes.length !== 1) throw new Error(`batches of ${sizes.join(' and ')}`)
}

interface JobUse {
  readonly input?: unknown
  readonly id?: string
  readonly options?: JobOptions<unknown>
}

export async function echoJob(hf: Hf, { input = null, id = 'j', options }: JobUse): Promise<void> {
  const job = hf.job('echo', (given: unknown) => given, options)
  const handle = await job.start(hf, input, { id })
  await drain(hf, job)
  assert.deepEqual(await handle.result(), input)
}

export async function resultOfJob(hf: Hf, code: () => unknown): Promise<unknown> {
  const job = hf.job('job', code)
  const handle = await job.start(hf, undefined)
  await drain(hf, job)
  return handle.result()
}

/** Sends the signals `part` before the saga runs. */
export async function resultOfSaga(
  hf: Hf,
  code: (s: SagaContext<OwnTransaction>) => Promise<unknown>,
  signals: Iterable<unknown> = [],
): Promise<unknown> {
  const saga = hf.saga('saga', code)
  const handle = await saga.start(hf, undefined)
  for (const signal of signals) await handle.signal('part', signal)
  await drain(hf, saga)
  return handle.result()
}

export async function replyToCommand(hf: Hf, reply: unknown): Promise<void> {
  const topic = hf.topic('commands', { events, key: () => 'k' })
  const replies = defineSagaReplies(hf, 'replies')
  const saga = hf.saga('saga', (s) => s.message('ask', topic, 'sent', null, { reply: { on: replies } }))
  let refusal: unknown
  const consumer = topic.consumer('c', {
    sent: sagaHandler(hf, (tx, _data, { replyTo }) =>
      replyToSaga(hf, tx, replyTo, reply).catch((error) => (refusal = error)),
    ),
  })
  const handle = await saga.start(hf, undefined)
  await drain(hf, saga, consumer, replies)
  if (refusal !== undefined) throw refusal
  assert.deepEqual(await handle.result(), reply)
}

/** The caller gets only a status if the participant fails, so this throws the error in its log. */
export async function callParticipant(hf: Hf, result: unknown): Promise<void> {
  const route = sagaStep(hf, { do: () => result, timeoutMs: NEVER_MS })
  const call = { saga: 's', step: 'pay', phase: 'do', epoch: 1n, timeoutMs: NEVER_MS } as const
  const outcome = await callStep('http://127.0.0.1/pay', {
    ...call,
    fetch: (url, init) => route(new Request(url, init)),
  }).catch((error) => Promise.reject(loggedErrors[0] ?? error))
  assert.deepEqual(outcome.result, result)
}

export async function runOnce(hf: Hf, request: Partial<OnceRequest>, result: unknown = 1): Promise<void> {
  const call = () => hf.once({ scope: ALL_CALLERS, idempotencyKey: 'k', ...request }, () => result)
  assert.deepEqual([await call(), await call()], [result, result])
}

export async function postIdempotent(hf: Hf, body: unknown): Promise<void> {
  const route = idempotent(hf, { scope: () => 'ann' }, async (_tx, request) =>
    Response.json(await request.json()),
  )
  const headers = { 'idempotency-key': 'k', 'content-type': 'application/json' }
  const response = await route(
    new Request('http://127.0.0.1/', { method: 'POST', headers, body: JSON.stringify(body) }),
  )
  if (!response.ok) throw new Error(`${response.status} ${await response.text()}`)
  assert.deepEqual(await response.json(), body)
}

/** Asks for a job with a very long id, so that the message has this size. */
export async function sendThrift(
  hf: Hf,
  bytes: number,
  options?: { maxPayloadBytes: number },
): Promise<void> {
  await using server = await serveThrift(hf, { port: 0, token: 'unauthenticated', ...options })
  const header = { name: readWork.name, kind: KIND.call, sequence: 1 }
  const envelopeBytes = encodeThriftMessage(header, readWork.args, { id: '' }).length - 4
  const client = new ClientConnection({ host: '127.0.0.1', port: server.port })
  const reply = await client.call(readWork, { id: 'x'.repeat(bytes - envelopeBytes) })
  assert.ok(reply.invalid)
}

interface RecordUse {
  readonly value?: unknown
  readonly key?: string
  readonly maxPayloadBytes?: number
}

export async function putRecord(hf: Hf, { value = 1, key = 'k', ...options }: RecordUse): Promise<void> {
  const collections = { cart: { merge: 'last-writer-wins' } } as const
  const replica = createReplica(hf, { id: 'a', members: ['a', 'b'], collections, ...options })
  await replica.put(hf, 'cart', key, value)
  assert.deepEqual((await replica.get('cart', key))?.value, value)
}

export async function answerPeer(request: string): Promise<void> {
  const { status, body } = await handlePeerRequest({ answer: async () => ({}) }, request)
  if (status !== 200) throw new Error(`${status} ${body}`)
}

export async function askPeer(response: string): Promise<void> {
  const peer = httpPeer({
    url: 'http://127.0.0.1/',
    timeoutMs: NEVER_MS,
    fetch: async () => new Response(response),
  })
  await peer.ask({} as never, { signal: new AbortController().signal })
}
