/** A marketplace rebuilds its search index from the events of a topic. */
import { databaseBroker, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance, memoryBroker } from 'holdfast/testing'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'
import { until } from '#support/wait'

const ANN = { actor: 'ann' }
const DAY = 86_400_000
const SHOWS = { events: { listed: v.string() }, key: String }
const BEGINNING = { from: 'beginning' } as const

describe.each(inThisRun(storeKinds))('a history on %s', (kind) => {
  async function afterDays(
    days: number,
    retention: { retentionMs?: number | false; maxRetentionMs?: number },
  ) {
    const db = await freshHoldfast(kind, { log: silentLog })
    const shows = db.hf.topic('shows', { ...SHOWS, ...retention })
    const seen: string[] = []
    const search = (name: string) =>
      shows.consumer(name, { listed: (_tx, show) => seen.push(show) }, BEGINNING)
    const worker = db.hf.worker([search('search')])
    for (const show of ['cats', 'hair']) await shows.publish(db.hf, 'listed', show)
    await worker.drain()
    await advance(worker, days * DAY)
    seen.length = 0
    return { ...db, shows, seen, search }
  }

  it('gives a new consumer all events, years after the others have handled them', async () => {
    await using db = await afterDays(3_000, { retentionMs: false })
    await db.hf.worker([db.search('search v2')]).drain()
    expect(db.seen.sort()).toEqual(['cats', 'hair'])
  })

  it.each([{}, { retentionMs: 1_000, maxRetentionMs: 2_000 }])(
    'refuses a new consumer each time if events have expired, but not one that has run: %j',
    async (retention) => {
      await using db = await afterDays(1, retention)
      for (const begin of ['start', 'drain'] as const)
        await expect(db.hf.worker([db.search('search v2')])[begin]()).rejects.toMatchObject({
          code: 'CONFIG_INVALID',
          message: expect.stringMatching(/"search v2".*2 events have expired/),
        })
      await db.shows.publish(db.hf, 'listed', 'rent')
      await db.hf.worker([db.search('search')]).drain()
      expect(db.seen).toEqual(['rent'])
    },
  )

  it('does not take an erased event for an expired one', async () => {
    await using db = await afterDays(1, { retentionMs: false })
    await createAdmin(db.hf).run({ action: 'data.erase', filter: { messageKey: 'cats' } }, ANN)
    await db.hf.worker([db.search('search v2')]).drain()
    expect(db.seen).toEqual(['hair'])
  })

  it('refuses a consumer that was removed, because it would skip the earlier events', async () => {
    await using db = await afterDays(1, { retentionMs: false })
    await createAdmin(db.hf).run({ action: 'consumers.remove', filter: { name: 'search' } }, ANN)
    await expect(db.hf.worker([db.search('search')]).drain()).rejects.toThrow('use a new name')
  })

  it('checks the queue of another database too', async () => {
    await using shared = await afterDays(1, {})
    await using db = await freshHoldfast(kind, { brokers: { shared: () => databaseBroker(shared.hf) } })
    const search = db.hf
      .topic('shows', { ...SHOWS, broker: 'shared' })
      .consumer('remote', { listed() {} }, BEGINNING)
    await expect(db.hf.worker([search]).start()).rejects.toThrow('2 events have expired')
  })

  it('refuses a broker whose retention it cannot check', async () => {
    await using db = await freshHoldfast(kind, { broker: () => memoryBroker(), log: silentLog })
    const search = db.hf.topic('shows', SHOWS).consumer('search', { listed() {} }, BEGINNING)
    await expect(db.hf.worker([search]).start()).rejects.toThrow("use from: 'earliest'")
  })

  it('lets a live consumer go on during a rebuild', async () => {
    await using db = await afterDays(0, { retentionMs: false })
    const { hf, shows } = db
    await hf.transaction(async (tx) => {
      for (let i = 0; i < 1_500; i++) await shows.publish(tx, 'listed', `show ${i}`)
    })
    let [rebuilt, rebuiltAtSale] = [0, Infinity]
    const sales = hf.topic('sales', SHOWS)
    const live = sales.consumer('mail', {
      listed() {
        rebuiltAtSale = rebuilt
      },
    })
    const rebuild = shows.consumer(
      'search v2',
      {
        async listed(tx) {
          if (++rebuilt === 100) await sales.publish(tx, 'listed', 'cats')
        },
      },
      BEGINNING,
    )
    await hf.worker([live, rebuild]).start()
    await until(() => rebuiltAtSale < Infinity)
    expect(rebuiltAtSale).toBeLessThan(1_500)
  })
})
