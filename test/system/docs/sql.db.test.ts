/** Runs the SQL blocks of the manual that no guide runs. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { sql } from 'holdfast'
import { createIdGenerator } from 'holdfast/id'
import pg from 'pg'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { createOutbox, startConsumer, storeQueue } from '#support/message-engines'
import { twoPhaseOn } from '#support/on-store'
import { freshDatabase, freshPool } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { postgres } from '#support/store-engines'
import { until } from '#support/wait'
import { EncodedPayload } from '../../../src/messaging/outbox/message.ts'
import { migrations } from '../../../src/migrations/index.ts'
import { acquireLease } from '../../../src/primitives/lease/acquire.ts'
import { migrate } from '../../../src/store/migrations/migration-runner.ts'
import { holdfast } from '../../cli/run.ts'
import { deadLetters } from '../../messaging/dead-letters/dead-letters.ts'

const root = fileURLToPath(new URL('../../..', import.meta.url))

/** Ignores the durability finding of `doctor`, because the test server runs without fsync. */
function isBad({ level, check }: { level: string; check: string }): boolean {
  return level !== 'ok' && check !== 'durability'
}

function sqlOf(page: string): string[] {
  return [...readFileSync(join(root, 'docs', page), 'utf8').matchAll(/```sql\n([\s\S]*?)```/g)].map(
    ([, text]) => text as string,
  )
}

it('the grants in permissions.md are enough for everything except migrate', async () => {
  await using database = await freshPool()
  const role = `app_${database.url.slice(-12)}`
  await migrate(postgres(database.pool, { schema: 'holdfast' }), migrations)
  await database.pool.query(
    'revoke create on schema public from public; create table mine (id text primary key)',
  )
  await database.pool.query('revoke execute on all functions in schema holdfast from public')
  for (const block of sqlOf('reference/permissions.md'))
    await database.pool.query(block.replaceAll('shop_app', role))
  await database.pool.query(`grant all on mine to ${role}`)

  const url = new URL(database.url)
  url.username = role
  const pool = new pg.Pool({ connectionString: url.href })
  pool.on('error', () => {})
  try {
    const store = postgres(pool, { schema: 'holdfast' })
    const outbox = createOutbox(store)
    const queue = storeQueue(store)
    await store.transaction(async (tx) => {
      await tx.execute("insert into mine values ('1')")
      await outbox.publish(tx, { topic: 't', key: 'k', payload: new EncodedPayload('1', 'commit') })
      await outbox.publish(tx, { topic: 't', key: 'k', payload: 2, delayMs: 1 })
    })
    const got: unknown[] = []
    await using relay = outbox.relay({ broker: queue })
    await using consumer = startConsumer(store, {
      broker: queue,
      topic: 't',
      group: 'g',
      retry: { maxAttempts: 2, initialDelayMs: 1 },
      handler: async (_tx, message) => {
        got.push(message.payload)
        if (message.payload === 2) throw new Error('no')
      },
    })
    await until(async () => (await deadLetters(store).list()).length === 1, {
      what: 'the second message to become a dead letter',
    })
    expect(got).toEqual([1, 2, 2])
    expect(await deadLetters(store).purge({ topic: 't' })).toEqual({ count: 1 })
    expect(await acquireLease(store, { scope: 's', name: 'n', owner: 'o', ttlMs: 1_000 })).toBeDefined()
    await consumer.stop()
    await relay.stop()
    const twoPhase = twoPhaseOn(store, { participants: { store } })
    await twoPhase.run([store], ([tx]) => tx.execute("insert into mine values ('2')"))
    const prepared = await store.prepared?.prepare(
      'app:1',
      (tx) => tx.execute("insert into mine values ('3')"),
      { last: sql`select 1` },
    )
    expect(await prepared?.commit()).toBe('done')
    expect(await twoPhase.recover()).toMatchObject({ pending: [], unreachable: [] })
    const { code, json } = await holdfast(['doctor', '--store', url.href, '--json'])
    expect(json().findings.filter(isBad)).toEqual([])
    expect(code).toBe(0)
    expect((await holdfast(['status', '--store', url.href, '--rates', '100ms'])).code).toBe(0)
    await expect(store.execute('create table not_mine (id int)')).rejects.toMatchObject({
      details: { sqlState: '42501' },
    })
    await database.pool.query(`revoke execute on function holdfast.holdfast_queue_step from ${role}`)
    const refused = await holdfast(['doctor', '--store', url.href, '--json'])
    expect(refused.json().findings.filter(isBad)).toMatchObject([
      { check: 'permissions-holdfast_queue_step' },
    ])
  } finally {
    await pool.end()
    await database.pool.query(`drop owned by ${role}; drop role ${role}`)
  }
})

it('uninstall.md leaves nothing behind on PostgreSQL', async () => {
  await using database = await freshDatabase()
  await holdfast(['migrate', '--store', database.url])
  const client = new pg.Client({ connectionString: database.url })
  await client.connect()
  try {
    await client.query(sqlOf('production/uninstall.md')[0] as string)
    const { rows } = await client.query("select relname from pg_class where relname like '%holdfast%'")
    expect(rows).toEqual([])
  } finally {
    await client.end()
  }
})

it('uninstall.md leaves nothing behind in a shared schema', async () => {
  await using database = await freshPool()
  expect((await holdfast(['migrate', '--store', database.url, '--schema', 'public'])).code).toBe(0)
  for (const block of sqlOf('production/uninstall.md').slice(1)) await database.pool.query(block)
  const { rows } = await database.pool.query(
    `select relname from pg_class where relname like '%holdfast%'
    union select proname from pg_proc where proname like '%holdfast%'`,
  )
  expect(rows).toEqual([])
})

it('uninstall.md leaves nothing behind on SQLite', async () => {
  using folder = tempFolder('retire')
  const path = folder.file('shop.db')
  await holdfast(['migrate', '--store', `sqlite:${path}`])
  const db = openSqlite(path)
  db.exec(sqlOf('production/uninstall.md')[1] as string)
  expect(db.prepare("select name from sqlite_master where name like '%holdfast%'").all()).toEqual([])
  db.close()
})

it('wrong-clocks.md restarts the delay of an event that was published in the future', async () => {
  await using fresh = await freshHoldfast('postgres')
  const topic = fresh.hf.topic('t', { events: { due: z.number() }, key: String })
  await topic.publish(fresh.hf, 'due', 1, { delayMs: 60_000 })
  await fresh.query(String(sqlOf('failures/wrong-clocks.md')[0]).replaceAll(':now', '1000'))
  const rows = await fresh.query('select cast(due_at_ms as integer) from holdfast.holdfast_outbox_later')
  expect(rows).toEqual([{ due_at_ms: expect.toSatisfy((ms: number) => ms > 1_000 && ms < 120_000) }])
})

it('ids.md reads the stored key', async () => {
  await using fresh = await freshHoldfast('postgres')
  await using ids = createIdGenerator(fresh.hf)
  await ids.next()
  expect(await fresh.query(String(sqlOf('locks-and-ids/ids.md')[0]))).toEqual([
    { permutation_key: expect.any(String) },
  ])
})
