/** @module-tag slow */
import { expect, it } from 'vitest'
import { startFixture } from '#support/process'
import { until } from '#support/wait'
import { openMember } from './http-member.ts'

const RECORDS = 100_000

it(`a new member fetches ${RECORDS} records with little memory and despite a crash, and afterwards only the changes`, {
  timeout: 600_000,
}, async () => {
  const options = {
    members: ['office', 'shop'],
    collections: { order: { merge: 'last-writer-wins' } },
  } as const
  const office = await openMember('sqlite', { id: 'office', ...options })
  const shop = await openMember('postgres', { id: 'shop', ...options })
  const write = ({ hf, replica }: typeof shop, from: number, count: number) =>
    hf.transaction(async (tx) => {
      for (let n = from; n < from + count; n++)
        await replica.put(tx, 'order', `order-${n}`, { n, note: 'x'.repeat(300) })
    })
  await office.pull(shop)
  for (let n = 0; n < RECORDS; n += 1_000) await write(office, n, 1_000)
  const writtenAtMs = Date.now()

  const env = { NODE_OPTIONS: '--max-old-space-size=48' }
  const start = () =>
    startFixture(new URL('new-member.fixture.ts', import.meta.url), { args: [shop.url, office.address], env })
  const [stored] = await office.query(
    'select sum(length(record_key || vector || siblings)) as bytes from holdfast_replica_record',
  )
  const first = start()
  await until(() => office.traffic.bytes > Number(stored?.bytes) * 0.6)
  await first.kill()
  expect((await shop.replica.status()).records).toBeLessThan(RECORDS)
  const second = start()
  // Wait for an exchange that began after the writes. The staleness is already non-null from the first one.
  await until(async () => Date.now() - writtenAtMs > ((await shop.replica.staleness()).staleMs ?? Infinity))
  await second.kill()
  expect((await shop.replica.status()).records).toBe(RECORDS)
  expect(office.traffic.bytes).toBeLessThan(Number(stored?.bytes) * 1.45)

  for (const [writer, reader] of [
    [office, shop],
    [shop, office],
  ] as const) {
    await write(writer, RECORDS - 50, 100)
    Object.assign(writer.traffic, { requests: 0, bytes: 0 })
    await reader.pull(writer)
    expect(writer.traffic.requests).toBeLessThanOrEqual(5)
    expect(writer.traffic.bytes).toBeLessThanOrEqual(100_000)
    // A second pull must be tiny, which proves that the checksums of both members now match.
    Object.assign(writer.traffic, { requests: 0, bytes: 0 })
    await reader.pull(writer)
    expect(writer.traffic.requests).toBe(2)
    expect(writer.traffic.bytes).toBeLessThan(1_000)
  }
})
