/** Tests the `Retry-After` header of a busy participant, over real HTTP. */
import { createServer, type RequestListener } from 'node:http'
import { type OwnTransaction, type SagaContext, type SagaDefinition, sql } from 'holdfast'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { until } from '#support/wait'
import { listen } from '../../participant/listen.ts'
import { type OpenedStore, startWorker, stores } from '../stores.ts'

interface Call {
  readonly url: string
  readonly maxDelayMs?: number
  readonly fails?: boolean
}

async function callOnce(s: SagaContext, { url, maxDelayMs = 30_000, fails = false }: Call) {
  const retry = { maxAttempts: 2, initialDelayMs: 1, maxDelayMs }
  const result = await s.http('call', { url, compensate: true, retry, compensateRetry: retry })
  if (fails) throw new Error('no')
  return result
}

let journal: OpenedStore
let call: SagaDefinition<OwnTransaction, Call, unknown>
beforeAll(async () => {
  journal = await (stores[0] as (typeof stores)[number]).open()
  call = journal.hf.saga('call', callOnce)
  await startWorker(journal.hf, [call])
})
afterAll(() => journal[Symbol.asyncDispose]())

/** Starts a server that passes the first request of each phase to `busy`. All later requests succeed. */
async function serve(busy: (answer: Parameters<RequestListener>[1]) => void) {
  const cameMs: Record<string, number[]> = { do: [], compensate: [] }
  const server = createServer((request, answer) => {
    request.resume()
    const came = cameMs[String(request.headers['holdfast-phase'])] as number[]
    came.push(performance.now())
    if (came.length === 1) busy(answer)
    else answer.setHeader('content-type', 'application/json').end('{"result":1}')
  })
  return {
    ...(await listen(server)),
    /** Returns the time between the first two requests of a phase. */
    gapMs: (phase: 'do' | 'compensate') =>
      (cameMs[phase]?.[1] ?? Number.NaN) - (cameMs[phase]?.[0] ?? Number.NaN),
  }
}

describe.concurrent('Retry-After', () => {
  it.each([
    ['seconds', 503, () => '1'],
    ['seconds, with status 429', 429, () => '1'],
    ['an HTTP date', 503, (nowMs: number) => new Date(nowMs + 2_000).toUTCString()],
  ])('delays the retry of a step: %s', async (what, status, retryAfter) => {
    await using participant = await serve((answer) => {
      const nowMs = Date.now()
      const date = new Date(nowMs).toUTCString()
      answer.writeHead(status, { 'retry-after': retryAfter(nowMs), date }).end()
    })
    expect(await call.run({ url: participant.url }, { id: what })).toBe(1)
    expect(participant.gapMs('do')).toBeGreaterThanOrEqual(990)
  })

  it('also delays the retry of a compensation', async () => {
    await using participant = await serve((answer) => {
      answer.writeHead(503, { 'retry-after': '1' }).end()
    })
    const running = call.run({ url: participant.url, fails: true }, { id: 'compensate' })
    await expect(running).rejects.toThrow('no')
    expect(participant.gapMs('compensate')).toBeGreaterThanOrEqual(990)
  })

  it('takes precedence over maxDelayMs', async () => {
    await using participant = await serve((answer) => {
      answer.writeHead(503, { 'retry-after': '1' }).end()
    })
    expect(await call.run({ url: participant.url, maxDelayMs: 20 })).toBe(1)
    expect(participant.gapMs('do')).toBeGreaterThanOrEqual(990)
  })

  it('delays a retry for twelve hours at most', async () => {
    await using participant = await serve((answer) => {
      answer.writeHead(503, { 'retry-after': 'Fri, 31 Dec 2100 23:59:59 GMT' }).end()
    })
    await call.start(journal.hf, { url: participant.url }, { id: 'far' })
    const dueAtMs = await until(async () => {
      const [row] = await journal.store.read<{ due_at_ms: number }>(
        sql`select due_at_ms from ${journal.store.table('work')} where id = 'far' and held_epoch is null and epoch > 0`,
      )
      return row && Number(row.due_at_ms)
    })
    expect((dueAtMs - Date.now()) / 3_600_000).toBeCloseTo(12, 0)
  })

  it('is ignored if it cannot be read', async () => {
    await using participant = await serve((answer) => {
      answer.writeHead(503, { 'retry-after': 'whenever' }).end()
    })
    expect(await call.run({ url: participant.url })).toBe(1)
  })
})
