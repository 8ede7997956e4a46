/** A fork repeats compensated steps. Concurrent code can then make its later calls in another order. */
import { describe, expect, it } from 'vitest'
import { storeKinds } from '../../../../../test/support/stores.ts'
import { createAdmin } from '../../../src/api/entries/admin.ts'
import { advance } from '../../../src/api/entries/testing.ts'
import { freshShop, record } from '../messages/shop.ts'

const HOUR = 3_600_000
const hourly = { initialDelayMs: HOUR, maxDelayMs: HOUR }

describe.each(storeKinds)('a fork of concurrent code on %s', (kind) => {
  it.each(['different names', 'one name', 's.all'])('pays each seller once, with %s', async (style) => {
    const { hf, effects } = await freshShop(kind)
    let down = ['ada', 'ship']
    const call = (name: string) => () => (down.includes(name) ? Promise.reject(new Error('down')) : name)
    const saga = hf.saga('order', async (root) => {
      const settle = (seller: string) => async (s: Pick<typeof root, 'step' | 'transaction'>) => {
        await s.step(`reserve ${seller}`, call(seller), { retry: hourly, compensate() {} })
        const name = style === 'one name' ? 'pay' : `pay ${seller}`
        return s.transaction(name, (tx) => record(tx, seller).then(() => seller))
      }
      const [ada, bob] = [settle('ada'), settle('bob')]
      const paid = await (style === 's.all'
        ? root.all('all', { ada, bob })
        : Promise.all([ada(root), bob(root)]))
      await root.step('ship', call('ship'), { retry: { maxAttempts: 1 }, compensate() {} })
      return Object.values(paid)
    })
    const [worker, admin] = [hf.worker([saga]), createAdmin(hf)]
    await saga.start(hf, undefined, { id: 'a' })
    await worker.drain()
    down = ['ship']
    await advance(worker, 2 * HOUR)
    expect(await effects()).toEqual(['bob', 'ada'])

    const fork = { action: 'sagas.fork', filter: { ids: ['a'] }, from: 'ship', newId: 'b' } as const
    const { warnings = [] } = await admin.run(fork, { actor: 'ada', dryRun: true })
    await admin.run(fork, { actor: 'ada' })
    down = ['bob']
    await worker.drain()
    down = []
    await advance(worker, 2 * HOUR)
    expect(await saga.get('b').state()).toBe('completed')
    expect(await saga.get('b').result()).toEqual(['ada', 'bob'])
    expect(warnings).toEqual([])
    expect(await effects()).toEqual(['bob', 'ada'])
  })
})

describe.each(storeKinds)('the path of a continued saga on %s', (kind) => {
  type Context = Parameters<Parameters<Awaited<ReturnType<typeof freshShop>>['hf']['saga']>[1]>[0]
  type Reversible = (name: string, s?: Pick<Context, 'step'>) => Promise<string>
  type Code = (s: Context, step: Reversible) => Promise<unknown>
  const fallBack: Code = (_, step) => step('card').catch(() => step('voucher'))
  const all: Code = (s, step) => s.all('all', { a: (b) => step('a', b), b: (b) => step('b', b) })
  const chains: Code = async (s, step) => {
    await Promise.all(['a', 'b'].map((name) => step(name).then(() => step(`${name}2`))))
    await s.receive('approved')
  }
  const limited: Code = async (s, step) =>
    s.step(await Promise.race([step('a'), s.sleep('limit', HOUR).then(() => 'late')]), () => {})

  it.each(['limit', 'check'])(
    'does not hold back the %s behind a step that hangs in the fork',
    async (rival) => {
      const { hf, effects } = await freshShop(kind)
      let down = ['ship']
      const saga = hf.saga('order', async (s) => {
        const step = (name: string, maxAttempts = 1) =>
          s.step(name, () => (down.includes(name) ? Promise.reject(new Error('down')) : name), {
            retry: { ...hourly, maxAttempts },
            compensate() {},
          })
        await Promise.race([step('quote', 99), rival === 'limit' ? s.sleep(rival, HOUR) : step(rival)])
        await s.transaction('pay', (tx) => record(tx, 'pay'))
        await step('ship')
      })
      const [worker, admin] = [hf.worker([saga]), createAdmin(hf)]
      await saga.start(hf, undefined, { id: 'a' })
      await worker.drain()
      down = ['quote', 'check']
      await admin.run(
        { action: 'sagas.fork', filter: { ids: ['a'] }, from: 'ship', newId: 'b' },
        { actor: 'ada' },
      )
      await advance(worker, 2 * HOUR)
      expect(await admin.saga('b')).toMatchObject({ state: 'failed', why: expect.stringContaining(rival) })
      down = []
      await admin.run({ action: 'sagas.retry', filter: { ids: ['b'] } }, { actor: 'ada' })
      await worker.drain()
      expect(await saga.get('b').state()).toBe('completed')
      expect(await effects()).toEqual(['pay'])
    },
  )

  // Each round has the steps that are down, and what the operator does then: a retry, or a fork from a step.
  it.each<[string, Code, ...[down: string, action: string][]]>([
    ['a caught failure', fallBack, ['card ship', 'ship']],
    ['a caught failure and two retries', fallBack, ['card ship', 'retry'], ['voucher', 'retry']],
    ['a fork that a new failure has diverted', fallBack, ['ship', 'ship'], ['card', 'retry']],
    ['a failed branch', all, ['b', 'all/b/b']],
    ['concurrent calls and a signal', chains, ['ship', 'ship']],
    ['two forks', chains, ['ship', 'ship'], ['a', 'a']],
    ['the retry of a fork', chains, ['ship', 'ship'], ['a', 'retry']],
    ['a time limit', limited, ['ship', 'ship']],
  ])('pays once and completes after %s', async (_, code, ...rounds) => {
    const { hf, effects } = await freshShop(kind)
    let [id, down] = ['a', ['']]
    const saga = hf.saga('order', async (root) => {
      const step: Reversible = (name, s = root) =>
        s.step(name, () => (down.includes(name) ? Promise.reject(new Error('down')) : name), {
          retry: { maxAttempts: 1 },
          compensate() {},
        })
      await code(root, step)
      await root.transaction('pay', (tx) => record(tx, 'pay'))
      await step('ship')
    })
    const [worker, admin] = [hf.worker([saga]), createAdmin(hf)]
    await (await saga.start(hf, undefined, { id })).signal('approved', true)
    for (const [steps, from] of rounds) {
      down = steps.split(' ')
      await advance(worker, 2 * HOUR)
      expect(await saga.get(id).state()).toBe('failed')
      const filter = { ids: [id] }
      if (from !== 'retry') id += '-fork'
      await admin.run(
        from === 'retry'
          ? { action: 'sagas.retry', filter }
          : { action: 'sagas.fork', filter, from, newId: id },
        { actor: 'ada' },
      )
    }
    down = []
    await worker.drain()
    expect(await saga.get(id).state()).toBe('completed')
    expect(await effects()).toEqual(['pay'])
  })
})
