/** After SET LOCAL ROLE, a prepared branch belongs to that role, and PostgreSQL lets only its owner finish it. */

import { silentLog } from 'holdfast'
import { holdfast } from 'holdfast/pg'
import { createTwoPhase } from 'holdfast/two-phase'
import pg from 'pg'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { pgbouncerServer } from '#support/pgbouncer'
import { describeWith } from '#support/servers'
import { failpoints } from '../../src/api/testing/index.ts'
import { holdfast as cli } from '../cli/run.ts'
import { balances, openBank } from './banks.ts'
import { createLogin, createTenant } from './roles.ts'

afterEach(() => failpoints.reset())

function connect(url: string) {
  const pool = new pg.Pool({ connectionString: url, max: 1 })
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(() => hf.close().then(() => pool.end()))
  const role = async () => (await pool.query('select current_user')).rows[0].current_user
  return { hf, pool, url, role }
}

async function setUp() {
  const banks = [await openBank(), await openBank()] as const
  const urls = banks.map(({ url }) => url)
  const { login, asLogin } = await createLogin(urls)
  const tenant = await createTenant(urls, login)
  const [eu, us] = [connect(asLogin(banks[0].url)), connect(asLogin(banks[1].url))]
  const both = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf })
  async function transfer(tx: Record<'eu' | 'us', pg.ClientBase>): Promise<void> {
    for (const branch of [tx.eu, tx.us]) await branch.query(`set local role ${tenant}`)
    await tx.eu.query('update account set balance = balance - 10')
    await tx.us.query('update account set balance = balance + 10')
  }
  const state = async () => ({
    balances: await balances(...banks),
    prepared: (await both.prepared()).branches.length,
  })
  /** Commits a transfer whose second branch stays prepared, because the login loses its role at that moment. */
  async function transferHalf(): Promise<void> {
    failpoints.arm(
      'two-phase.prepared',
      async () => void (await banks[0].query(`revoke ${tenant} from ${login}`)),
    )
    await both.transaction(transfer)
    expect(await state()).toEqual({ balances: [90, 100], prepared: 1 })
  }
  const grant = `grant ${tenant} to ${login}`
  return { banks, login, grant, eu, us, both, transfer, transferHalf, state }
}

const COMMITTED = { balances: [90, 110], prepared: 0 }

it("commits a branch that runs under a tenant's role, and then restores the connection's original role", async () => {
  const { login, us, both, transfer, state } = await setUp()
  await both.transaction(transfer)
  expect(await state()).toEqual(COMMITTED)
  expect(await us.role()).toBe(login)
})

it("commits a branch that runs under a tenant's role only once per idempotency key", async () => {
  const { both, transfer, state } = await setUp()
  for (const _ of [1, 2]) await both.once({ scope: 'transfer', idempotencyKey: '1' }, transfer)
  expect(await state()).toEqual(COMMITTED)
})

it("rolls back a branch that runs under a tenant's role if the transaction fails after PREPARE", async () => {
  const { both, transfer, state } = await setUp()
  failpoints.arm('two-phase.prepared', () => Promise.reject(new Error('undone')))
  await expect(both.transaction(transfer)).rejects.toThrow('undone')
  expect(await state()).toEqual({ balances: [100, 100], prepared: 0 })
})

it("recovery reports the GRANT that it needs for another role's branch, and finishes the branch once it is granted", async () => {
  const { banks, grant, both, transferHalf, state } = await setUp()
  await transferHalf()
  expect(String((await both.recover()).pending[0]?.error)).toContain(grant)
  await banks[0].query(grant)
  expect(await both.recover()).toMatchObject({ committed: 1, pending: [] })
  expect(await state()).toEqual(COMMITTED)
})

it('"two-phase recover" finishes a branch that was prepared under a tenant\'s role', async () => {
  const { banks, grant, eu, us, transferHalf, state } = await setUp()
  await transferHalf()
  await banks[0].query(grant)
  await cli(['two-phase', 'recover', `us=${us.url}`, '--store', eu.url])
  expect(await state()).toEqual(COMMITTED)
})

it('restores a role that the application has set for its connection', async () => {
  const { banks, login, us, both, transfer, state } = await setUp()
  const { login: usual } = await createLogin([banks[1].url])
  await banks[1].query(`grant ${usual} to ${login}`)
  await us.pool.query(`set role ${usual}`)
  await both.transaction(transfer)
  expect([await state(), await us.role()]).toEqual([COMMITTED, usual])
})

it('discards a connection whose original role cannot be restored after a two-phase commit', async () => {
  const { banks, login, us, both, transfer, state } = await setUp()
  const { login: usual } = await createLogin([banks[1].url])
  await banks[1].query(`grant ${usual} to ${login}`)
  await us.pool.query(`set role ${usual}`)
  await banks[1].query(`revoke ${usual} from ${login}`)
  await both.transaction(transfer)
  expect([await state(), await us.role()]).toEqual([COMMITTED, login])
})

describeWith(await pgbouncerServer(), 'behind a pooler in transaction mode', (proxy) => {
  it('recovery does not switch roles, and advises connecting directly to the server', async () => {
    const { banks, login, eu, transferHalf, state } = await setUp()
    await transferHalf()
    // The pooler can log in only as the superuser, so make the ordinary role the default role of the
    // database.
    const { pathname } = new URL(banks[1].url)
    await banks[1].query(`alter database ${pathname.slice(1)} set role ${login}`)
    onTestFinished(async () => void (await banks[1].query(`alter database ${pathname.slice(1)} reset role`)))
    const pooled = connect(proxy + pathname)
    const { pending } = await createTwoPhase(eu.hf, { eu: eu.hf, us: pooled.hf }).recover()
    expect(String(pending[0]?.error)).toMatch(/pools by transaction: connect to the server itself/)
    expect([await state(), await pooled.role()]).toEqual([{ balances: [90, 100], prepared: 1 }, login])
  })
})
