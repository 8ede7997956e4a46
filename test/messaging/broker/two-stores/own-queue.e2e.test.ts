/**
 * A consumer moves from a monolith without a broker into a service, which reads the monolith's queue.
 * @module-tag slow
 */
import { HoldfastError, type OwnTransaction } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { freshShop, record } from '../../../api/messages/shop.ts'
import { openService } from './service.ts'

async function open(kind: StoreKind) {
  const { url, hf } = await freshShop(kind)
  return { monolith: openService(url), service: openService((await freshShop('sqlite')).url, hf) }
}

describe.each(storeKinds)('a monolith on %s', (kind) => {
  it('rejects a service that has a consumer of the same name', async () => {
    const { monolith, service } = await open(kind)
    const runOwn = monolith.billing()
    const before = runOwn()
    await before.started
    await before.stop()
    await monolith.place('a', 'b')

    service.billing()()
    await service.reports('GROUP_TAKEN')
    expect((await monolith.command('status')).out).toContain('no process is handling them')
    runOwn()
    await monolith.has(['a', 'b'])
    await service.has([])
  })

  it('keeps a consumer\'s backlog if it removes the consumer after "consumers take-over", but before the new service starts', async () => {
    const { monolith, service } = await open(kind)
    const own = monolith.billing()()
    await own.started
    await own.stop()
    await monolith.place('a', 'b')
    const run = service.billing()
    const rejected = run()
    await service.reports('GROUP_TAKEN')
    await rejected.stop()

    await service.command('consumers take-over billing')
    expect((await monolith.command('consumers remove billing')).out).toContain('deletes 0 waiting events')
    await monolith.place('c')
    run()
    await service.has(['a', 'b', 'c'])
  })

  it("deletes the events of another store's consumer only with --force", async () => {
    const { monolith, service } = await open(kind)
    const own = monolith.billing()()
    await own.started
    await own.stop()
    const run = service.billing()
    const first = run()
    await Promise.race([first.started, service.reports('GROUP_TAKEN')])
    await service.command('consumers take-over billing')
    await first.started
    await first.stop()
    await monolith.place('a', 'b')

    // The first removal deletes the monolith's own records, and the others find nothing to delete.
    for (const code of [0, 1, 1])
      expect(await monolith.command('consumers remove billing')).toMatchObject({
        code,
        out: expect.stringContaining('holdfast consumers remove billing --force'),
      })
    const second = run()
    await service.has(['a', 'b'])
    await second.stop()

    await monolith.place('c')
    expect(await monolith.command('consumers remove billing --force')).toMatchObject({
      code: 0,
      out: expect.stringContaining('deletes 1 waiting event'),
    })
    await monolith.place('d')
    run()
    await service.has(['a', 'b', 'd'])
  })
})

it('"consumers remove" fails for a consumer that has moved to another store, as long as the old store is retrying one of its events', async () => {
  const { monolith, service } = await open('postgres')
  const own = monolith.billing(() => Promise.reject(new Error('the tax service is down')))()
  await monolith.place('retrying')
  const isListed = async () => (await monolith.command('messages list')).out.includes('retrying')
  await until(isListed)
  await own.stop()
  const extracted = service.billing()()
  await service.reports('GROUP_TAKEN')
  await service.command('consumers take-over billing')
  await extracted.started

  const { code, out } = await monolith.command('consumers remove billing')
  expect([code, await isListed()]).toEqual([1, true])
  expect(out).toContain('still retrying')
})

it('a running consumer can move to another store and back, and its failed events are still retried in the old store', async () => {
  const { monolith, service } = await open('postgres')
  let isFixed = false
  await monolith.billing(async (tx, id) => {
    if (id === 'dead' && !isFixed) throw new HoldfastError('MESSAGE_INVALID', { reason: 'no such customer' })
    if (id === 'retrying' && !isFixed) throw new Error('the tax service is down')
    await record(tx, id)
  })().started
  await monolith.place('before', 'dead', 'retrying')
  await until(async () => (await monolith.command('messages list')).out.includes('retrying'))

  const extracted = service.billing()()
  await service.reports('GROUP_TAKEN')
  expect((await service.command('consumers take-over billing')).out).toContain(
    'retrying events and dead letters stay in the other store',
  )
  await monolith.reports('GROUP_TAKEN')
  await monolith.place('after')
  await service.has(['after'])

  isFixed = true
  await monolith.command('dead-letters retry --topic sales')
  await monolith.command('messages retry --key retrying')
  await monolith.has(['before', 'dead', 'retrying'])

  await extracted.stop()
  expect(await monolith.command('consumers take-over billing')).toMatchObject({ code: 0 })
  await monolith.place('back')
  await monolith.has(['before', 'dead', 'retrying', 'back'])
  await service.has(['after'])
})

it('takes over only the named consumer if two of them are contested', async () => {
  const { monolith, service } = await open('postgres')
  const mail = (tx: OwnTransaction, id: string) => record(tx, `mail ${id}`)
  const [ownBilling, ownMail] = [monolith.billing(), monolith.billing(mail, 'mail')]
  for (const own of [ownBilling(), ownMail()]) await own.started.then(own.stop)
  const [billing, rival] = [service.billing(), service.billing(mail, 'mail')]
  const isRejected = (name: string) =>
    service.warnings.some((line) => line.includes('GROUP_TAKEN') && line.includes(`'${name}'`))
  const rejected = [billing(), rival()]
  await until(() => isRejected('billing') && isRejected('mail'))
  for (const worker of rejected) await worker.stop()

  await service.command('consumers take-over billing')
  await monolith.place('a')
  service.warnings.length = 0
  billing()
  const outcomes = [
    rival().started.then(() => 'started'),
    until(() => isRejected('mail')).then(() => 'rejected'),
  ]
  expect(await Promise.race(outcomes)).toBe('rejected')
  ownMail()
  await service.has(['a'])
  await monolith.has(['mail a'])
})
