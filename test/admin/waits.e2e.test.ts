/** Tests that operators can see why work is waiting, and can act on it. Uses only the public API. */

import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { createLocks } from 'holdfast/lock'
import { advance } from 'holdfast/testing'
import pg from 'pg'
import { describe, expect, it, vi } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { commandSections } from '../../src/cli/commands.ts'
import { ACTIONS, READS } from '../../src/studio/protocol.ts'
import { freshShop, openShop, record } from '../api/messages/shop.ts'
import { holdfast } from '../cli/run.ts'
import { ANN } from './scene.ts'

const AN_HOUR = { retry: { initialDelayMs: 3_600_000, maxDelayMs: 3_600_000 } }

describe.each(inThisRun(storeKinds))('the admin API for waiting work on %s', (kind) => {
  it('lets an operator retry a message that blocks its key immediately, or turn it into a dead letter', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    const broken = new Set(['a', 'b'])
    const consumer = orders.consumer(
      'kitchen',
      {
        placed: (tx, { id, n }) => (n === 1 && broken.has(id) ? JSON.parse('{') : record(tx, `${id}${n}`)),
      },
      AN_HOUR,
    )
    const [worker, admin] = [hf.worker([consumer]), createAdmin(hf)]
    await hf.transaction(async (tx) => {
      for (const id of 'ab') for (const n of [1, 2]) await orders.publish(tx, 'placed', { id, n })
    })
    await worker.drain()
    broken.delete('a')
    expect((await admin.run({ action: 'messages.retry', filter: { key: 'a' } }, ANN)).ids).toHaveLength(1)
    await worker.drain()
    expect(await effects()).toEqual(['a1', 'a2'])
    await admin.run({ action: 'messages.give-up', filter: { key: 'b' } }, ANN)
    await worker.drain()
    expect(await effects()).toEqual(['a1', 'a2', 'b2'])
    const reason = expect.stringMatching(/^SyntaxError/)
    expect((await admin.deadLetters())?.items).toMatchObject([
      { key: 'b', attempts: 1, isOvertaken: true, reason },
    ])
    expect((await admin.events({ key: 'b' }))?.items.map(({ consumers }) => consumers)).toEqual([
      [{ group: 'kitchen', state: 'handled' }],
      [{ group: 'kitchen', state: 'dead-letter' }],
    ])
  })

  it('pauses a consumer and a kind of saga in all processes, and resumes them', async () => {
    const log = { ...silentLog, info: vi.fn() }
    const first = await freshShop(kind, { log })
    const [process] = await Promise.all(
      [first, openShop(first.url, { log })].map(async ({ hf, orders }) => {
        const job = hf.saga('mail', (s) => s.transaction('send', (tx) => record(tx, 'mail')))
        await hf.worker([job, orders.consumer('kitchen', { placed: (tx) => record(tx, 'ticket') })]).start()
        return { job }
      }),
    )
    const { hf, orders, effects, url } = first
    const admin = createAdmin(hf)
    for (const name of ['mail', 'kitchen']) await holdfast(['workers', 'pause', name, '--store', url])
    const held = async () =>
      (await admin.locks()).leases?.filter(
        ({ scope, name }) => !scope.endsWith('/members') && name !== 'mover',
      )
    await expect.poll(held, { interval: 100 }).toEqual([])
    // Runners release no lease when they pause, so wait for the line that each logs at its next poll.
    const pausedRunners = () =>
      log.info.mock.calls.filter(
        ([line, fields]) => line === 'paused by an operator' && fields.scope === 'work/mail',
      )
    await expect.poll(pausedRunners).toHaveLength(2)
    await process?.job.start(hf, undefined, { id: 'm' })
    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))
    await expect.poll(async () => (await admin.find('a')).messages[0]?.why).toContain('paused')
    expect(await admin.overview()).toMatchObject({
      warnings: [],
      paused: [{ name: 'kitchen', processes: 2 }, { name: 'mail' }],
    })
    expect([(await admin.workItem('m'))?.why, await effects()]).toEqual([
      expect.stringContaining('paused'),
      [],
    ])
    await admin.run({ action: 'workers.resume', filter: { all: true } }, ANN)
    await expect.poll(async () => (await effects()).sort(), { interval: 100 }).toEqual(['mail', 'ticket'])
  })

  it('shows the last and the next run of a schedule', async () => {
    const { hf } = await freshShop(kind)
    const worker = hf.worker([hf.cron('report', '0 3 * * *', () => {})])
    await worker.drain()
    expect(await createAdmin(hf).schedules()).toMatchObject([
      { name: 'report', cron: '0 3 * * *', last: null },
    ])
    await advance(worker, 86_400_000)
    const [{ last, nextAtMs } = {}] = (await createAdmin(hf).schedules()) ?? []
    expect([last?.state, Number(nextAtMs) - Number(last?.atMs)]).toEqual(['completed', 86_400_000])
  })

  it('counts at most 10,000 messages of a topic that no consumer reads', async () => {
    const { hf } = await freshShop(kind)
    await hf.transaction((tx) =>
      tx.execute(`insert into ${kind === 'postgres' ? 'holdfast.' : ''}holdfast_queue_message
        (log_offset, published_at_ms, appended_at_ms, partition_no, topic, message_id, payload)
        with recursive n (i) as (select 1 union all select i + 1 from n where i < 12000) select i, 0, 0, 0, 'unread', 'm' || i, '1' from n`),
    )
    const { warnings } = await createAdmin(hf).overview()
    expect(warnings).toMatchObject([{ kind: 'topic', found: expect.stringMatching(/^10000\+ messages/) }])
  })

  it('still lists a held lock if the table also contains 12,000 released locks', async () => {
    const { hf } = await freshShop(kind)
    await hf.transaction((tx) =>
      tx.execute(`insert into ${kind === 'postgres' ? 'holdfast.' : ''}holdfast_lock (name, token, entries, changed_ms)
        with recursive n (i) as (select 1 union all select i + 1 from n where i < 12000) select 'invoice:' || i, 1, '[]', 0 from n`),
    )
    await createLocks(hf).acquire('settlement')
    expect(await createAdmin(hf).overview()).toMatchObject({
      locks: [{ name: 'settlement' }],
      locksNote: null,
    })
  })
})

it('names the session that holds a row lock, and ends only that session', async () => {
  const { hf, orders, url, effects } = await freshShop('postgres')
  await hf.transaction((tx) => record(tx, 'before'))
  const forgotten = new pg.Client({ connectionString: url, application_name: 'forgotten-console' })
  await forgotten.on('error', () => {}).connect()
  await forgotten.query("begin; update effect set what = 'uncommitted'")
  await hf
    .worker([orders.consumer('stock', { placed: (tx) => tx.execute("update effect set what = 'after'") })])
    .start()
  await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 }))
  const admin = createAdmin(hf)
  const blocker = { application: 'forgotten-console', state: 'idle in transaction', waiters: 1 }
  await expect.poll(async () => (await admin.overview()).blockers, { interval: 200 }).toMatchObject([blocker])
  const [own] = await hf.transaction((tx) => tx.query('select pg_backend_pid()::text as id'))
  const { id } = (await admin.blockers())[0] as { id: string }
  const { ids } = await admin.run({ action: 'sessions.end', filter: { ids: [own?.id as string, id] } }, ANN)
  expect(ids).toEqual([id])
  await expect.poll(effects).toEqual(['after'])
})

it('offers every read and action in the studio and on the command line', async () => {
  const { hf } = await freshShop('sqlite')
  // The studio shows the content of `workers` as part of `kinds`.
  expect(Object.keys(createAdmin(hf)).sort()).toEqual([...READS, 'workers', 'run', 'plan', 'act'].sort())
  const renamed: Record<string, string> = {
    'data.erase': 'erase',
  }
  const commands = Object.values(commandSections).flatMap((section) => section.map(({ name }) => name))
  expect(commands).toEqual(
    expect.arrayContaining(
      ACTIONS.map((action) => renamed[action] ?? action.replace(/^work\b/, 'sagas').replace('.', ' ')),
    ),
  )
})
