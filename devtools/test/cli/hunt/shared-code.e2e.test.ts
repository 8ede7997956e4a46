/**
 * Tests the verdicts and remedies of routes that share code: a helper, a sign-in, or a function for transactions.
 * @module-tag slow
 */
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../src/hunt/search/findings/finding.ts'
import { application, TRANSACTION } from './project.ts'

const SEND_ALL = 'for (const route of Object.keys(routes)) await send(route)'
const PAYMENTS = ['order', 'rent', 'tip', 'gift', 'fee', 'bid', 'boost', 'print', 'ship', 'donate']

/** Hunts ten routes that call one helper, which reads a balance and then lowers it. */
async function huntPayments(locksFirst: (name: string) => boolean, isAtomic = false) {
  const logs = PAYMENTS.map((name) => `create table ${name}_log (amount int)`)
  const update = isAtomic
    ? `'update account set balance = balance - 5 where id = 1'`
    : `'update account set balance = $1 where id = 1', [balance - 5]`
  const routeOf = (name: string) => `await transaction('begin', [], async (q) => {
    ${locksFirst(name) ? "await q('select id from account where id = 1 for update')" : ''}
    await debit(q)
    await q('insert into ${name}_log values (5)')
  })`
  const { hunt } = await application(
    `create table account as select 1 as id, 1000 as balance; ${logs.join(';')}`,
    {
      routes: Object.fromEntries(PAYMENTS.map((name) => [`POST /${name}`, routeOf(name)])),
      client: `${TRANSACTION}
      async function debit(q) {
        const [{ balance }] = await q('select balance from account where id = 1')
        await q(${update})
      }
      ${SEND_ALL}`,
    },
  )
  const { out, ...result } = await hunt('--json --no-remedies')
  const report: {
    races: (HuntFinding & { unconfirmedRoutes: string[] })[]
    sharingRoutes: string[]
    calls: { name: string; searched: number }[]
  } = JSON.parse(out)
  return { ...result, ...report }
}

it('finds the one caller of a helper that forgets the lock', async () => {
  const { code, races, all } = await huntPayments((name) => name !== 'donate')
  expect(code, all).toBe(1)
  expect(races).toMatchObject([{ pair: expect.arrayContaining(['POST /donate']), unconfirmedRoutes: [] }])
})

it.each([
  { isAtomic: true, exitCode: 0, label: 'searched without a finding' },
  { isAtomic: false, exitCode: 1, label: 'with a race' },
])(
  'counts a route as "$label" only if it was run, and not because it shares a helper with one that was',
  async ({ isAtomic, exitCode, label }) => {
    const { code, races, calls, sharingRoutes, err, all } = await huntPayments(() => false, isAtomic)
    expect(code, all).toBe(exitCode)
    const notRun = calls.filter(({ searched }) => searched === 0).map(({ name }) => name)
    expect(notRun).toContain('POST /donate')
    expect(sharingRoutes).toEqual(notRun)
    expect(err).toContain(`${PAYMENTS.length - notRun.length} routes ${label}`)
    expect(races.flatMap(({ otherRoutes }) => otherRoutes)).not.toContain('POST /donate')
    for (const { unconfirmedRoutes } of races) expect(unconfirmedRoutes).toEqual(notRun)
  },
)

it.each(['--json', '--json --no-remedies'])(
  'proposes only locks that also work for requests from different users: %s',
  async (options) => {
    const signIn = `const [session] = await q("select member_id from session where token = 'one'")
    const [member] = await q('select id from member where id = $1', [session.member_id])`
    const { hunt } = await application(
      `create table member (id int primary key); insert into member values (1);
    create table session as select 'one' as token, 1 as member_id;
    create table page (slug text, author int references member);
    create table draft (author int references member)`,
      {
        routes: {
          'POST /pages': `${signIn}
          if ((await q("select from page where slug = 'home'")).length > 0) return [409]
          await q("insert into page values ('home', $1)", [member.id])`,
          'POST /drafts': `${signIn}
          const [{ count }] = await q('select count(*) from draft where author = $1', [member.id])
          if (count >= 1) return [409]
          await q('insert into draft values ($1)', [member.id])`,
        },
        client: `await q('truncate page, draft'); ${SEND_ALL}`,
      },
    )
    const { out, all } = await hunt(options)
    const races: HuntFinding[] = JSON.parse(out).races
    const remedyOf = (route: string) => races.find(({ pair }) => pair[0] === route)?.remedy
    expect(remedyOf('POST /pages'), all).toMatch(/^a unique constraint(?!.*lock)/)
    expect(remedyOf('POST /drafts')).toMatch(/a row lock on member at \S+ \(/)
    expect(remedyOf('POST /drafts')?.includes('not tried')).toBe(options.includes('--no-remedies'))
  },
)

it('reports two routes with an unhandled serialization failure as one race, and recommends a retry', async () => {
  const tables = ['tag', 'team']
  const routeOf = (table: string) => `await q('select from member')
    await transaction('begin isolation level serializable', [], async (q) => {
      const [{ uses }] = await q('select uses from ${table}')
      await q('update ${table} set uses = $1', [uses + 1])
    })`
  const { hunt } = await application(
    ['member', ...tables].map((table) => `create table ${table} as select 0 as uses`).join(';'),
    {
      routes: Object.fromEntries(tables.map((table) => [`POST /${table}`, routeOf(table)])),
      client: `${TRANSACTION}\n${SEND_ALL}`,
    },
  )
  const { out, all } = await hunt('--fresh')
  expect(out.match(/^RACE /gm), all).toHaveLength(1)
  expect(out).toContain('  remedy: retry the transaction on 40001')
  expect(out).toMatch(/the same unhandled serialization failure is in 1 more route:\n {4}POST \/team at/)
  expect(out.split('\n').filter((line) => line.length > 80)).toEqual([])
})

it('proposes no lock on a parent row under REPEATABLE READ, where it would not help', async () => {
  const { hunt } = await application(
    `create table session as select 1 as member_id;
    create table member (id int primary key);
    insert into member values (1);
    create table draft (author int references member)`,
    {
      routes: {
        'POST /drafts': `await q('select from session')
          return transaction('begin isolation level repeatable read', ['40001'], async (q) => {
            await q('select id from member where id = 1')
            const [{ count }] = await q('select count(*) from draft where author = 1')
            if (count >= 1) return [409]
            await q('insert into draft values (1)')
          })`,
      },
      client: `${TRANSACTION}\n${SEND_ALL}`,
    },
  )
  const { out, all } = await hunt('--json')
  expect(JSON.parse(out).races, all).toMatchObject([{ remedy: expect.stringMatching(/^SERIALIZABLE/) }])
})
