/** Tests the `dead-letters` commands on SQLite and PostgreSQL. */

import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { openSqlite } from '#support/sqlite'
import { postgres, sqlite } from '#support/store-engines'
import { inThisRun, storeKinds } from '#support/stores'
import { putDeadLetter } from '../../src/messaging/dead-letters/insert-dead-letter.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'
import { holdfast, type Outcome } from './run.ts'

const HOUR_MS = 3_600_000

describe.each(inThisRun(storeKinds))('dead letters on %s', (kind) => {
  let url: string
  let store: Store
  let close: () => Promise<void>
  let ids: Record<string, string>

  beforeAll(async () => {
    if (kind === 'sqlite') {
      const folder = tempFolder('dead-letters')
      const path = folder.file('shop.db')
      url = `sqlite:${path}`
      store = sqlite({ open: () => openSqlite(path) })
      close = async () => {
        await store.close()
        folder.remove()
      }
    } else {
      const database = await freshDatabase()
      url = database.url
      const pool = new pg.Pool({ connectionString: url })
      store = postgres(pool, { schema: 'holdfast' })
      close = async () => {
        await pool.end()
        await database.drop()
      }
    }
    await run('migrate')
  })
  afterAll(() => close())

  beforeEach(async () => {
    await store.execute(sql`delete from ${store.table('dead_letter')}`)
    await store.execute(sql`delete from ${store.table('outbox')}`)
    ids = {}
    for (const [name, source, topic, key] of [
      ['placed', 'outbox/default', 'order.placed', 'o-1'],
      ['paid', 'outbox/default', 'order.paid', 'o-1'],
      ['audit', 'outbox/audit', 'audit', null],
      ['cook', 'inbox/kitchen', 'order.placed', 'o-2'],
    ] as const) {
      ids[name] = await store.transaction((tx) =>
        putDeadLetter(tx, {
          source,
          message: {
            id: `m-${name}`,
            topic,
            key,
            payload: `{"of":"${name}"}`,
            headers: { a: 'b' },
            publishedAtMs: 5,
          },
          attempts: 20,
          error: new Error(`the broker refused it\nbecause of ${name}`),
          partition: 3,
        }),
      )
    }
    await store.execute(
      sql`update ${store.table('dead_letter')} set failed_at_ms = failed_at_ms - ${2 * HOUR_MS} where message_id = 'm-placed'`,
    )
  })

  function run(line: string, ...more: string[]): Promise<Outcome> {
    return holdfast([...line.split(' '), ...more, '--store', url])
  }

  async function left(): Promise<string[]> {
    const rows = await store.query<{ message_id: string }>(
      sql`select message_id from ${store.table('dead_letter')} order by message_id`,
    )
    return rows.map((r) => r.message_id.slice(2))
  }

  it.each([
    ['', ['placed', 'audit', 'cook', 'paid']],
    ['--topic order.placed', ['placed', 'cook']],
    ['--key o-1', ['placed', 'paid']],
    ['--source outbox/audit', ['audit']],
    ['--older-than 1h', ['placed']],
    ['--older-than 3h', []],
    ['--topic order.placed --key o-2', ['cook']],
    ['--topic %', []],
  ])('list %s', async (filter, expected) => {
    const { code, json } = await run(`dead-letters list --json${filter && ` ${filter}`}`)
    expect(code).toBe(0)
    const found = json().letters.map((l: { messageId: string }) => l.messageId.slice(2))
    expect([...found].sort()).toEqual([...expected].sort())
    if (expected.includes('placed')) expect(found[0]).toBe('placed')
    expect(json().total).toBe(expected.length)
  })

  it('list shows the total if --limit omits dead letters', async () => {
    const { out } = await run('dead-letters list --limit 1')
    expect(out).toMatch(
      /order\.placed .*\n.*2 h .*\n +the broker refused it because of placed\n\nshowing 1 of 4; raise --limit to see more\n$/,
    )
  })

  it('show prints the payload, headers, reason and stack', async () => {
    const { code, out } = await run(`dead-letters show ${ids.paid}`)
    expect(code).toBe(0)
    for (const part of ['{"of":"paid"}', 'header a', 'because of paid', 'outbox/default', '20', ' at '])
      expect(out).toContain(part)
    const nothing = await run('dead-letters show nothing')
    expect([nothing.code, nothing.err]).toEqual([
      1,
      expect.stringMatching(/there is no dead letter "nothing"/),
    ])
  })

  it('retry moves dead letters back into their outbox unchanged', async () => {
    const { code, out } = await run('dead-letters retry --source outbox/default')
    expect([code, out]).toEqual([0, 'requested a retry of 2 dead letters\n'])
    expect(await left()).toEqual(['audit', 'cook'])
    const rows = await store.query(
      sql`select name, partition_no, message_id, topic, message_key, payload, headers, published_at_ms from ${store.table('outbox')} order by sequence`,
    )
    expect(rows.map((r) => ({ ...r, published_at_ms: Number(r.published_at_ms) }))).toEqual(
      ['placed', 'paid'].map((name) => ({
        name: 'default',
        partition_no: 3,
        message_id: `m-${name}`,
        topic: `order.${name}`,
        message_key: 'o-1',
        payload: `{"of":"${name}"}`,
        headers: '{"a":"b"}',
        published_at_ms: 5,
      })),
    )
  })

  it("retry marks a consumer's dead letter for another attempt, and a second retry changes nothing", async () => {
    expect((await run('dead-letters retry --source inbox/kitchen')).out).toBe(
      'requested a retry of 1 dead letter\n',
    )
    expect((await run('dead-letters retry --source inbox/kitchen')).out).toBe(
      'nothing was changed: the command does not apply to any selected dead letter\n',
    )
    const [deadLetter] = (await run('dead-letters list --source inbox/kitchen --json')).json().letters
    expect(deadLetter.retryRequested).toBe(true)
    expect(await store.query(sql`select 1 from ${store.table('outbox')}`)).toEqual([])
  })

  it('retry and purge take ids', async () => {
    expect((await run('dead-letters retry', ids.paid as string, ids.cook as string)).out).toMatch(/ 2 /)
    expect((await run('dead-letters purge', ids.audit as string)).out).toMatch(/ 1 /)
    expect(await left()).toEqual(['cook', 'placed'])
  })

  it.each(['retry', 'purge'])('%s reports an unknown id and exits with 1', async (verb) => {
    const { code, out } = await run(`dead-letters ${verb}`, 'nosuch', ids.audit as string)
    expect([code, out]).toEqual([
      1,
      expect.stringMatching(/ 1 dead letter\nthere is no such dead letter: nosuch\n$/),
    ])
    expect(await left()).toEqual(['cook', 'paid', 'placed'])
    // An id that does not match the filter counts as missing.
    const other = await run(`dead-letters ${verb} --json --dry-run --topic audit`, ids.paid as string)
    expect([other.code, other.json()]).toEqual([1, { count: 0, dryRun: true, missing: [ids.paid] }])
    const marked = [
      await run('dead-letters retry', ids.cook as string),
      await run('dead-letters retry', ids.cook as string),
    ]
    expect(marked.map(({ code }) => code)).toEqual([0, 0])
  })

  it('purge deletes only the matches, and nothing with --dry-run', async () => {
    expect((await run('dead-letters purge --older-than 1h --dry-run')).out).toBe(
      'would have deleted 1 dead letter\n',
    )
    expect(await left()).toHaveLength(4)
    expect((await run('dead-letters purge --older-than 1h')).out).toBe('deleted 1 dead letter\n')
    expect(await left()).toEqual(['audit', 'cook', 'paid'])
    expect((await run('dead-letters purge --all --json')).json()).toEqual({ count: 3, dryRun: false })
    expect(await left()).toEqual([])
  })

  it.each(['dead-letters purge', 'dead-letters retry --dry-run', 'dead-letters purge --all --topic x'])(
    'rejects the missing or conflicting selection in "%s"',
    async (line) => {
      expect((await run(line)).code).toBe(64)
      expect(await left()).toHaveLength(4)
    },
  )

  it('retry handles more dead letters than fit in one batch', async () => {
    await store.transaction(async (tx) => {
      for (let i = 0; i < 1100; i++) {
        await putDeadLetter(tx, {
          source: 'outbox/many',
          message: {
            id: `n-${i}`,
            topic: 'many',
            key: null,
            payload: 'null',
            headers: {},
            publishedAtMs: 7,
          },
          attempts: 1,
          error: 'no',
          partition: i % 16,
        })
      }
    })
    expect((await run('dead-letters retry --topic many')).out).toBe(
      'requested a retry of 1100 dead letters\n',
    )
    const [row] = await store.query<{ n: unknown }>(
      sql`select count(distinct message_id) as n from ${store.table('outbox')} where name = 'many'`,
    )
    expect(Number(row?.n)).toBe(1100)
    expect(await left()).toHaveLength(4)
  })
})
