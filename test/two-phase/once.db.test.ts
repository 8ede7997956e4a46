import { holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { tcpProxy } from '#support/tcp-proxy'
import { failpoints } from '../../src/api/testing/index.ts'
import { add, balances, openBank } from './banks.ts'

const request = { scope: 'ada', idempotencyKey: 'key-1', input: 10 }

async function move(tx: Record<'eu' | 'us', OwnTransaction>) {
  await add(tx.eu, -10)
  await add(tx.us, 10)
  return { id: crypto.randomUUID(), at: new Date(), names: Object.keys(tx) }
}

afterEach(() => failpoints.reset())

it.for(['a participant', 'SQLite', 'not a participant', 'omitted by only'])(
  'twoPhase.once runs a transfer only once for five requests with the same key, if the decision log is %s',
  async (place) => {
    const [eu, us] = [await openBank(place === 'SQLite' ? 'sqlite' : 'postgres'), await openBank()]
    const log = ['a participant', 'SQLite'].includes(place) ? eu : await openBank()
    const participants = { eu: eu.hf, us: us.hf }
    if (place === 'omitted by only') Object.assign(participants, { log: log.hf })
    const both = createTwoPhase(log.hf, participants)
    const refused = both.once(request, (tx) => move(tx).then(() => Promise.reject(new Error('refused'))))
    await expect(refused).rejects.toThrow('refused')

    const transfer = () => both.once(request, move, { only: ['eu', 'us'] })
    const results = await Promise.all([transfer(), transfer(), transfer(), transfer()])
    expect(results).toEqual(Array(4).fill(await transfer()))
    expect(results[0]).toMatchObject({ at: expect.any(Date), names: ['eu', 'us'] })
    await expect(both.once({ ...request, input: 11 }, move)).rejects.toMatchObject({
      code: 'IDEMPOTENCY_KEY_REUSED',
    })
    expect(await balances(eu, us)).toEqual([90, 110])
  },
)

it.for(['up', 'down'])(
  'twoPhase.once can safely be repeated after TWO_PHASE_IN_DOUBT, if COMMIT or its reply is lost (direction: %s)',
  async (way) => {
    const [eu, us] = [await openBank(), await openBank()]
    const url = new URL(eu.url)
    let isDue = false
    await using proxy = await tcpProxy({
      target: { host: url.hostname, port: Number(url.port) },
      onChunk(chunk, direction) {
        if (!isDue || direction !== way || !/commit\0/i.test(String(chunk))) return undefined
        isDue = false
        proxy.refuse()
        proxy.cut()
        return 'cut'
      },
    })
    url.port = String(proxy.port)
    const log = holdfast(url.href, { log: silentLog })
    onTestFinished(() => log.close())
    const both = createTwoPhase(log, { eu: log, us: us.hf }, { recovery: { inDoubtTimeoutMs: 1_000 } })
    failpoints.arm('two-phase.deciding', () => {
      isDue = true
    })
    await expect(both.once(request, move)).rejects.toMatchObject({ code: 'TWO_PHASE_IN_DOUBT' })
    failpoints.reset()
    proxy.heal()
    await both.once(request, move)
    expect(await both.recover()).toMatchObject({ committed: way === 'down' ? 1 : 0, waiting: 0 })
    expect(await balances(eu, us)).toEqual([90, 110])
  },
)

it('twoPhase.once behaves like hf.once, and the errors for nesting hf.once and a two-phase commit suggest it', async () => {
  const [eu, us] = [await openBank(), await openBank()]
  const both = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf })
  const ways = /twoPhase\.once.*s\.twoPhase/
  await expect(eu.hf.once(request, () => both.transaction(move))).rejects.toThrow(ways)
  await expect(both.transaction((tx) => eu.hf.once(request, () => move(tx)))).rejects.toThrow('twoPhase.once')
  const credit = () => both.once(request, (tx) => add(tx.us, 10), { only: ['us'] })
  await expect(eu.hf.transaction(credit)).rejects.toThrow(ways)
  await expect(both.once({ ...request, scope: '' }, move)).rejects.toThrow(/twoPhase\.once.*scope/)
  await expect(both.once(request, () => {}, { only: [] })).rejects.toThrow(/twoPhase\.once.*only/)
  expect(await balances(eu, us)).toEqual([100, 100])

  const job = eu.hf.job('pay', async (_, { idempotencyKey }) => {
    await both.once({ scope: 'test', idempotencyKey }, move)
    return both.once({ scope: 'test', idempotencyKey }, move).catch(String)
  })
  const handle = await job.start(eu.hf, undefined)
  await eu.hf.worker([job]).drain()
  expect(await handle.result()).toContain('already used its idempotencyKey')
  expect(await balances(eu, us)).toEqual([90, 110])
})
