/** Hostile names, errors and return values must not break the search or its report. */
import LibSql from 'libsql'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { decodeSchedule, defineRace, explore, raceHtml, renderReport } from '../../src/race/index.ts'

let db: FreshPool
beforeAll(async () => {
  db = await freshPool()
  await db.pool.query('create table account (balance int not null)')
})
afterAll(() => db.drop())

const setup = () => db.pool.query('delete from account; insert into account values (100)')

async function withdraw(amount: number, note: unknown = ''): Promise<void> {
  const { rows } = await db.pool.query('select balance, $1::text as note from account', [note])
  await db.pool.query('update account set balance = $1', [rows[0].balance - amount])
}

const no = (): never => {
  throw new Error('do not look')
}
const hostile = () => new Proxy({}, { get: no, getPrototypeOf: no, ownKeys: no, has: no })

it('reports a task that throws a value that cannot be inspected', async () => {
  const thrower = async () => {
    await db.pool.query('select balance from account')
    throw hostile()
  }
  const report = await explore(
    defineRace('throws', { store: db.pool, setup, tasks: { alice: thrower, bob: thrower } }),
  )
  expect(report).toMatchObject({
    ok: false,
    finding: undefined,
    failing: ['alice', 'bob'].map((task) => ({
      task,
      error: expect.stringContaining('cannot be inspected'),
    })),
  })
  expect(renderReport(report)).toMatch(
    /note: +alice fails in every serial order \(Error: the thrown value cannot be inspected/,
  )
})

it('shows unreadable rejections and return values as [unreadable]', async () => {
  const tasks = {
    alice: async () => {
      void Promise.reject({ toJSON: no })
      await withdraw(1)
    },
    bob: async () => {
      await withdraw(2)
      return { hostile: hostile(), seen: true }
    },
  }
  const { finding } = await explore(defineRace('let go', { store: db.pool, setup, tasks }), {
    remedies: false,
  })
  expect(finding?.outcome.errors[0]).toBe('"[unreadable]"')
  expect(finding?.outcome.values[1]).toBe('{"hostile":"[unreadable]","seen":true}')
})

it('rejects a SQLite database', async () => {
  const tasks = { a: () => {}, b: () => {} }
  expect(() => defineRace('path', { store: 'sqlite:x.db' as never, tasks })).toThrow(
    'the search needs PostgreSQL',
  )
  const handle = new LibSql(':memory:')
  await expect(explore(defineRace('handle', { store: handle, tasks }))).rejects.toMatchObject({
    code: 'CONFIG_INVALID',
    message: expect.stringContaining('does not support SQLite'),
  })
  handle.close()
})

it('escapes control characters and HTML in names, statements and values', async () => {
  const [alice, bob] = ['al\u001b[2J\nice <img src=x onerror=alert(1)> & "co"', '\u202ebob\u0000']
  const circular: { toPostgres(): string; self?: unknown } = { toPostgres: () => '\u009b31m<b>' }
  circular.self = circular
  const report = await explore(
    defineRace('na\r\nme \u001b]0;x\u0007<script>', {
      store: db.pool,
      setup,
      tasks: { [alice]: () => withdraw(1, circular), [bob]: () => withdraw(2, '\u009b31m<b>') },
    }),
  )
  const { schedule = '' } = report.finding ?? {}
  expect(decodeSchedule(schedule, 2)).toEqual([0, 1, 1, 1, 0, 0])

  const text = renderReport(report, { full: true })
  expect(text).not.toMatch(/(?!\n)[\p{Cc}\u202e]/u)
  expect(text).toContain('na me \\u001b]0;x\\u0007<script>: ')
  expect(text).toContain('al\\u001b[2J ice <img')
  expect(text).toContain('"note":"\\u009b31m<b>"')
  // The headings are still aligned with their columns.
  const lines = text.split('\n')
  expect(lines.find((line) => /^ {6}.*\\u202ebob/.test(line))?.indexOf('\\u202ebob')).toBe(
    lines.find((line) => line.startsWith('   2  '))?.search(/select/),
  )

  const html = raceHtml([report], { title: 'a\u0007<b>' })
  expect(html).not.toMatch(/(?!\n)[\p{Cc}\u202e]|<img|<script|<b>"/u)
  expect(html).toContain('<th>al\\u001b[2J\nice &lt;img src=x onerror=alert(1)&gt; &amp; &quot;co&quot;</th>')

  expect(JSON.parse(JSON.stringify(report)).tasks).toEqual([alice, bob])
  const replayed = await explore(
    defineRace('again', {
      store: db.pool,
      setup,
      tasks: { [alice]: () => withdraw(1, circular), [bob]: () => withdraw(2) },
    }),
    { replay: schedule },
  )
  expect(replayed.finding?.anomaly).toBe('lost update')
})
