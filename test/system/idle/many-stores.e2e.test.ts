/** @module-tag slow */
import { setTimeout as sleep } from 'node:timers/promises'
import * as v from 'valibot'
import { beforeEach, expect, it } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { until } from '#support/wait'
import { deferred } from '../../../src/core/time/deferred.ts'
import { Process, times } from './growth.ts'

let url: string
beforeEach(async () => {
  const database = await freshDatabase('migrated')
  url = database.url
  return database.drop
})

it('polls for idle stores together, and finds unannounced work while one is locked', async () => {
  await using process = new Process(url)
  await using other = new Process(url)
  const done: string[] = []
  for (const hf of times(4, (i) => process.open(`t${i}`))) {
    const topic = hf.topic('t', { events: { sent: v.string() }, key: String })
    const saga = hf.saga('s', (s) => s.step('a', () => void done.push('saga')))
    await hf.migrate()
    await saga.start(hf, undefined, { delayMs: 3_600_000 })
    await hf.transaction((tx) => topic.publish(tx, 'sent', 'event', { delayMs: 3_600_000 }))
    await hf
      .worker([saga, topic.consumer('c', { sent: (_tx, text) => void done.push(text) })], { ttlMs: 120_000 })
      .start()
  }
  const count = (pattern: RegExp) => process.sent.filter((text) => pattern.test(text)).length
  await until(async () => {
    process.sent.length = 0
    await sleep(2_000)
    return count(/as flags/) > 1 && count(/queue_step|with\s+seen|null as part/) === 0
  })

  const locker = await other.pool.connect()
  using _ = { [Symbol.dispose]: () => locker.release(true) }
  const columns = 'name, partition_no, message_id, topic, message_key, payload, headers'
  process.sent.length = 0
  await other.pool.query(`update t0.holdfast_work set due_at_ms = 1;
    update t0.holdfast_outbox_later set due_at_ms = 1;
    insert into t1.holdfast_outbox (${columns}) select ${columns} from t1.holdfast_outbox_later;
    update t2.holdfast_lease set until_ms = 0 where name = 'mover'`)
  const isLeased = () => other.number("select until_ms from t2.holdfast_lease where name = 'mover'")
  await until(async () => done.length === 3 && (await isLeased()) > 0)
  await locker.query('begin; lock t3.holdfast_work')
  await other.pool.query('update t2.holdfast_work set due_at_ms = 1')
  await until(() => done.length === 4)
  // Without a wake-up, each of the two waits would last for up to 22 rounds.
  expect(count(/as flags/)).toBeLessThan(15)
})

it('keeps a connection of the pool for renewals, however many stores are busy', async () => {
  await using process = new Process(url, 4)
  const release = deferred<void>()
  let open = 0
  const all = times(4, () =>
    process.open().transaction(() => {
      open++
      return release.promise
    }),
  )
  await until(() => open >= 3)
  const { totalCount } = process.pool
  release.resolve()
  await Promise.all(all)
  expect(totalCount).toBe(3)
})
