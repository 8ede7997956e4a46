/** A callback writes through its library's root object, and its transaction then times out. */
import { silentLog } from 'holdfast'
import { sagaStep } from 'holdfast/http'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { until } from '#support/wait'
import { stepHeaders } from '../../../src/participant/http/wire.ts'
import { httpFailure } from '../../../src/participant/unanswered.ts'
import { type Connected, connect, createTables, freshPlace, hasServer, setups } from './setups.ts'

const LIMIT = { timeoutMs: 1_000 }
const RETRY = { retry: { maxAttempts: 3, initialDelayMs: 1, maxDelayMs: 1 } }
const LINE = /libraries\.ts:\d+/
const watched = setups.filter(
  ({ name, driver }) =>
    driver !== 'sqlite' && /^(pg|drizzle|kysely|typeorm|knex|sequelize|prisma)/.test(name),
)

describe.each(watched)('$version $name on $driver', (setup) => {
  let place: Awaited<ReturnType<typeof freshPlace>>
  let on: Connected
  let runs: number
  let written: Promise<unknown>

  beforeAll(async () => {
    place = await freshPlace(setup)
    on = await connect(setup, place.at, 5, { log: silentLog })
    await createTables(on)
  })
  beforeEach(async () => {
    runs = 0
    await on.db.raw(on.db.root, 'delete from item')
  })
  afterAll(async () => {
    await on[Symbol.asyncDispose]()
    await place[Symbol.asyncDispose]()
  })

  /** The second insert waits for the first, and commits after its rollback. */
  async function writeTwice(tx: Foreign): Promise<void> {
    runs += 1
    await on.db.insert(tx, runs)
    written = Promise.resolve(on.db.insert(on.db.root, runs))
    await written
  }

  async function expectOneWrite(): Promise<void> {
    await written
    expect([runs, await on.read('select id from item')]).toEqual([1, [{ id: 1 }]])
  }

  it('does not retry a job that times out while a write outside tx is blocked, and reports the source line of that write', async () => {
    const job = on.hf.job('credit', (_, { transaction }) => transaction('credit', writeTwice, LIMIT), RETRY)
    const handle = await job.start(on.hf, undefined)
    await on.hf.worker([job]).drain()
    await expect(handle.result()).rejects.toThrow(/libraries\.ts:\d+ was still waiting/)
    await expectOneWrite()
  })

  if (hasServer(setup))
    it('allows a retry after a timeout if the write outside tx had already finished, and reports its source line', async () => {
      const slow = on.hf.transaction(async () => {
        await on.db.insert(on.db.root, 1)
        await new Promise(() => {})
      }, LIMIT)
      const error = await slow.catch((thrown) => thrown)
      expect(error.details.outsideWrite).toEqual({ at: expect.stringMatching(LINE), isWaiting: false })
      expect(error.final).toBeUndefined()
    })

  if (setup.name !== 'pg' && !setup.name.startsWith('prisma')) return

  it('does not retry a step that times out while a write outside tx is blocked', async () => {
    const saga = on.hf.saga('credit', (s) => s.transaction('credit', writeTwice, { ...LIMIT, ...RETRY }))
    const handle = await saga.start(on.hf, undefined)
    await on.hf.worker([saga]).drain()
    await expect(handle.result()).rejects.toThrow(LINE)
    await expectOneWrite()
  })

  it('does not retry a handler that times out while a write outside tx is blocked', async () => {
    const topic = on.hf.topic('credits', { events: { n: z.number() }, key: String })
    const consumer = topic.consumer('ledger', { n: writeTwice }, { handlerTimeoutMs: 1_000, ...RETRY })
    await on.hf.transaction((tx) => topic.publish(tx, 'n', 1))
    await on.hf.worker([consumer]).drain()
    const letter = await until(
      async () => (await on.read('select error from holdfast.holdfast_dead_letter'))[0],
    )
    expect(letter.error).toMatch(LINE)
    await expectOneWrite()
  })

  it("tells a participant's caller not to retry if the step times out while a write outside tx is blocked", async () => {
    const route = sagaStep(on.hf, { ...LIMIT, schema: z.object({}), do: writeTwice, compensate() {} })
    const headers = {
      ...stepHeaders({ saga: 's', step: 'credit', phase: 'do', epoch: 1n }),
      'content-type': 'application/json',
    }
    const response = await route(
      new Request('http://localhost/credit', { method: 'POST', headers, body: '{}' }),
    )
    const answer = { status: response.status, headers: response.headers, text: await response.text() }
    expect(httpFailure('step', 'the ledger', answer, 'a result')).toMatchObject({
      details: { outsideWrite: { isWaiting: true } },
    })
    await expectOneWrite()
  })
})
