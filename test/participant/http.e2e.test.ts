import { createServer } from 'node:http'
import express from 'express'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { z } from 'zod'
import { tempFolder } from '#support/files'
import { type FreshPool, freshPool } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { storeOnPool } from '#support/store-at'
import { sqlite } from '#support/store-engines'
import { toNodeHandler } from '../../src/api/http/to-node-handler.ts'
import { stepRoute } from '../../src/participant/http/answer-step.ts'
import { callStep } from '../../src/participant/http/call-step.ts'
import { createParticipant } from '../../src/participant/participant.ts'
import { conformanceChecks } from '../contracts/participant/checks.ts'
import { ConformanceClient } from '../contracts/participant/client.ts'
import { describeParticipantContract } from '../contracts/participant.ts'
import { accountStep, frameworks, prepareAccounts, readAccount, serveAccounts } from './account-step.ts'
import { listen, type Service } from './listen.ts'

let database: FreshPool
beforeAll(async () => {
  database = await freshPool({ max: 10 })
  await prepareAccounts(storeOnPool(database.pool))
})
afterAll(() => database.drop())

for (const framework of frameworks) {
  let service: Service
  beforeAll(async () => {
    service = await serveAccounts(framework, storeOnPool(database.pool))
  })
  afterAll(() => service[Symbol.asyncDispose]())
  describeParticipantContract({ describe, it }, `${framework} on PostgreSQL`, () => service.url)
}

describe('the participant contract', () => {
  it('passes for a participant on SQLite', async () => {
    using folder = tempFolder('participant')
    await using store = sqlite({ open: () => openSqlite(folder.file('a.db')), synchronous: 'normal' })
    await prepareAccounts(store)
    await using service = await serveAccounts('express', store)
    for (const check of conformanceChecks) await check.run(new ConformanceClient(service.url))
  })

  it('reports a participant that accepts a step after its compensation', async () => {
    const store = storeOnPool(database.pool)
    const participant = createParticipant(store, 'forgetful')
    // Simulate the bug by recording each compensation under a different saga.
    const forgetful = {
      ...participant,
      transaction: ((call, work, options) =>
        participant.transaction(
          call.phase === 'compensate' ? { ...call, saga: `${call.saga} compensate` } : call,
          work,
          options,
        )) as typeof participant.transaction,
    }
    const step = toNodeHandler(stepRoute(forgetful, accountStep))
    const app = express()
    app.post('/step', step)
    app.get('/accounts/:id', async (q, a) => void a.json(await readAccount(store, q.params.id)))
    await using service = await listen(createServer(app))
    const check = conformanceChecks.find(
      ({ name }) => name === 'rejects a step whose compensation arrived first',
    )
    await expect(check?.run(new ConformanceClient(service.url))).rejects.toThrow(
      'do, late: the status: expected 410, got 200',
    )
  })
})

describe('callStep', () => {
  it('returns the result, and maps each error response to its code', async () => {
    const store = storeOnPool(database.pool)
    await using service = await serveAccounts('fastify', store)
    const url = `${service.url}/step`
    const base = { saga: 'call/1 ü', step: 'charge', epoch: 2n, input: { account: 'c1', amount: 7 } } as const
    expect(await callStep(url, { ...base, phase: 'do' })).toEqual({ kind: 'done', result: { balance: 7 } })
    expect(await callStep(url, { ...base, phase: 'do' })).toEqual({
      kind: 'repeated',
      result: { balance: 7 },
    })
    await expect(callStep(url, { ...base, phase: 'do', epoch: 1n })).rejects.toMatchObject({
      code: 'STALE_EPOCH',
      details: { presented: 1n, current: 2n },
    })
    await callStep(url, { ...base, phase: 'compensate' })
    await expect(callStep(url, { ...base, phase: 'do' })).rejects.toMatchObject({ code: 'STEP_COMPENSATED' })
    const refused = { ...base, step: 'r', phase: 'do', input: { ...base.input, outcome: 'refuse' } } as const
    await expect(callStep(url, refused)).rejects.toMatchObject({
      code: 'STEP_REFUSED',
      details: { reason: 'asked_to', details: { account: 'c1' } },
    })
    const wrong = { ...base, step: 'w', phase: 'do', input: { account: '' } } as const
    await expect(callStep(url, wrong)).rejects.toMatchObject({
      code: 'STEP_INVALID',
      details: { status: 400 },
    })
    const failing = { ...base, step: 'f', phase: 'do', input: { ...base.input, outcome: 'fail' } } as const
    await expect(callStep(url, failing)).rejects.toMatchObject({
      code: 'STEP_UNANSWERED',
      outcome: 'unknown',
      details: { status: 500 },
    })
    expect(await readAccount(store, 'c1')).toEqual({ balance: 0, held: 0, applied: 0 })
  })

  it('throws if the result does not match the schema', async () => {
    await using service = await serveAccounts('hono', storeOnPool(database.pool))
    const call = {
      saga: 'call/2',
      step: 's',
      phase: 'do',
      epoch: 0n,
      input: { account: 'c2', amount: 1 },
    } as const
    await expect(
      callStep(`${service.url}/step`, { ...call, schema: z.object({ id: z.string() }) }),
    ).rejects.toMatchObject({ code: 'STEP_RESPONSE_INVALID', outcome: 'applied' })
  })

  it('reports an unknown outcome if no response arrives', async () => {
    const call = { saga: 's', step: 's', phase: 'do', epoch: 0n } as const
    await expect(callStep('http://127.0.0.1:9/', { ...call, timeoutMs: 2_000 })).rejects.toMatchObject({
      code: 'STEP_UNANSWERED',
      outcome: 'unknown',
    })
    await expect(
      callStep('http://127.0.0.1:9/', { ...call, signal: AbortSignal.abort(new Error('stop')) }),
    ).rejects.toThrow('stop')
  })
})
