/** No server sees these deadlocks, because each database has only a part of the cycle. */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast, type OwnTransaction, silentLog } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import { expect, it, onTestFinished, vi } from 'vitest'
import { tcpProxy } from '#support/tcp-proxy'
import { failpoints } from '../../src/api/testing/index.ts'
import { deferred } from '../../src/core/time/deferred.ts'
import { WaitMonitor } from '../../src/two-phase/wait-monitor.ts'
import { add, type Bank, balances, meeting, openBank } from './banks.ts'

function connect(url: string) {
  const hf = holdfast(url, { log: silentLog })
  onTestFinished(() => hf.close())
  return hf
}

function untilWaiting(bank: Bank, count: number): Promise<void> {
  const waiting =
    "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"
  return expect.poll(() => bank.query(waiting)).toHaveLength(count)
}

it('breaks a deadlock across three databases and three non-superuser roles by retrying only one transaction', async () => {
  const banks = [await openBank(), await openBank(), await openBank()] as const
  async function openInstance() {
    const role = `teller_${randomBytes(6).toString('hex')}`
    await banks[0].query(`create role ${role} login password 'secret'`)
    async function open(bank: Bank) {
      await bank.query(`grant usage on schema holdfast to ${role}`)
      await bank.query(`grant select, insert, update on all tables in schema holdfast, public to ${role}`)
      return connect(Object.assign(new URL(bank.url), { username: role, password: 'secret' }).href)
    }
    const [a, b, c] = [await open(banks[0]), await open(banks[1]), await open(banks[2])]
    return createTwoPhase(a, { a, b, c })
  }
  const transfers = [
    [await openInstance(), 'a', 'b', 1],
    [await openInstance(), 'b', 'c', 10],
    [await openInstance(), 'c', 'a', 30],
  ] as const
  const meet = meeting(3)
  const runs = { a: 0, b: 0, c: 0 }
  await Promise.all(
    transfers.map(([all, from, to, amount]) =>
      all.transaction(
        async (tx) => {
          runs[from]++
          await add(tx[from], -amount)
          await meet()
          await add(tx[to], amount)
        },
        { only: [from, to] },
      ),
    ),
  )
  expect(await balances(...banks)).toEqual([129, 91, 80])
  expect(Object.values(runs).filter((count) => count > 1)).toHaveLength(1)
})

it('breaks a deadlock by aborting the younger transaction, and not a third one that merely waits for the same row', async () => {
  const [eu, us] = [await openBank(), await openBank()]
  const both = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf })
  const noRetry = { retry: { maxAttempts: 1 } }
  const goOn = deferred<void>()
  async function debit(from: 'eu' | 'us', to: 'eu' | 'us', amount: number) {
    const debited = deferred<void>()
    const done = both.transaction(async (tx) => {
      await add(tx[from], -amount)
      debited.resolve()
      await goOn.promise
      await add(tx[to], amount).catch(() => {})
    }, noRetry)
    await debited.promise
    return { done }
  }
  const older = await debit('eu', 'us', 10)
  const younger = await debit('us', 'eu', 3)
  const queued = both.transaction((tx) => add(tx.us, 1_000), noRetry)
  await untilWaiting(us, 1)
  goOn.resolve()
  await expect(younger.done).rejects.toMatchObject({ code: 'DEADLOCK', outcome: 'not-applied' })
  await Promise.all([older.done, queued])
  expect(await balances(eu, us)).toEqual([90, 1_110])
})

it('the deadlock detector aborts nothing if transactions merely wait for each other and for a slow transaction', async () => {
  const [eu, us] = [await openBank(), await openBank()]
  const url = new URL(us.url)
  let checks = 0
  await using proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk(chunk, direction) {
      if (direction === 'down' && chunk.includes('holder_name')) checks++
      return undefined
    },
  })
  url.port = String(proxy.port)
  const both = createTwoPhase(eu.hf, { eu: eu.hf, us: connect(url.href) })
  const transfer = () =>
    both.transaction((tx) => add(tx.eu, -1).then(() => add(tx.us, 1)), { retry: { maxAttempts: 1 } })
  const meet = meeting(2)
  const report = us.hf.transaction(async (tx) => {
    await add(tx, 0)
    await meet()
    await expect.poll(() => checks).toBeGreaterThan(2)
  })
  await meet()
  await Promise.all([report, transfer(), transfer(), transfer()])
  expect(await balances(eu, us)).toEqual([97, 103])
})

it('detects a deadlock that includes a single-database transaction, and retries the saga step that it aborts', async () => {
  const [eu, us] = [await openBank(), await openBank()]
  const both = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf })
  const meet = meeting(3)
  const move = async (from: OwnTransaction, fromId: number, to: OwnTransaction, toId: number) => {
    await add(from, -fromId, fromId)
    await meet()
    await add(to, fromId, toId)
  }
  const noRetry = { retry: { maxAttempts: 1 } }
  const saga = eu.hf.saga('transfer', (s) =>
    s.twoPhase('move', both, (tx) => move(tx.us, 2, tx.eu, 1), noRetry),
  )
  await Promise.all([
    both.transaction((tx) => move(tx.eu, 1, tx.us, 1)),
    us.hf.transaction((tx) => move(tx, 1, tx, 2), noRetry),
    saga.start(eu.hf, undefined).then((handle) => handle.result()),
    eu.hf.worker([saga]).start(),
  ])
  expect(await balances(eu, us)).toEqual([101, 100])
})

it.for(['apart', 'in a participant'])(
  'breaks a deadlock between deferred triggers, with the log %s',
  async (place) => {
    const [eu, us] = [await openBank(), await openBank()]
    for (const bank of [eu, us]) {
      await bank.query('create table credit (amount integer)')
      await bank.query(`create function book() returns trigger language plpgsql as
      'begin update account set balance = balance + new.amount where id = 1; return null; end'`)
      await bank.query(
        'create constraint trigger book after insert on credit initially deferred for each row execute function book()',
      )
    }
    const log = place === 'apart' ? await openBank() : eu
    const both = createTwoPhase(log.hf, { eu: eu.hf, us: us.hf })
    const meet = meeting(2)
    const began = deferred<void>()
    const transfer = (from: 'eu' | 'us', to: 'eu' | 'us', amount: number) =>
      both.transaction(async (tx) => {
        await add(tx[from], -amount)
        await tx[to].execute(`insert into credit values (${amount})`)
        began.resolve()
        await meet()
      })
    await Promise.all([transfer('eu', 'us', 10), began.promise.then(() => transfer('us', 'eu', 3))])
    expect(await balances(eu, us)).toEqual([93, 107])
    expect((await both.prepared()).branches).toEqual([])
  },
)

it('completes two concurrent transfers in opposite directions if the decision log is on SQLite', async () => {
  const [eu, us] = [await openBank('sqlite'), await openBank()]
  const both = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf })
  const meet = meeting(2)
  const transfer = (from: 'eu' | 'us', to: 'eu' | 'us', amount: number) =>
    both.transaction(async (tx) => {
      await add(tx[from], -amount)
      // If both transfers can get here at the same time, they deadlock.
      await Promise.race([meet(), sleep(300)])
      await add(tx[to], amount)
    })
  await Promise.all([transfer('us', 'eu', 3), transfer('eu', 'us', 10)])
  expect(await balances(eu, us)).toEqual([93, 107])
})

it('appends a transaction label to the existing application_name, and still lets the callback set the isolation level', async () => {
  const [eu, us] = [await openBank(), await openBank()]
  await eu.query(`alter database ${new URL(eu.url).pathname.slice(1)} set application_name = 'billing'`)
  const named = { eu: connect(eu.url), us: connect(`${us.url}?application_name=ada's-${'x'.repeat(57)}`) }
  const nameIn = async (tx: OwnTransaction) => (await tx.query('show application_name'))[0]?.application_name
  const names = await createTwoPhase(named.eu, named).transaction(async (tx) => {
    await tx.us.execute('set transaction isolation level repeatable read')
    return [await nameIn(tx.eu), await nameIn(tx.us)]
  })
  expect(names).toEqual([
    expect.stringMatching(/^billing 2pc:\w{17}$/),
    expect.stringMatching(/^ada.s-x+ 2pc:\w{17}$/),
  ])
  expect(await named.eu.transaction(nameIn)).toBe('billing')
  expect(await named.us.transaction(nameIn)).toMatch(/^ada's-x+$/)
})

it('a deadlock victim commits nothing, even if its callback returns before the server confirms the cancellation', async () => {
  const eu = await openBank()
  const us = await openBank()
  // A real cycle cannot force this order, so the test acts as the monitor.
  const watch = vi.spyOn(WaitMonitor.prototype, 'watch')
  onTestFinished(() => watch.mockRestore())
  const transfer = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf }).transaction(
    async (tx) => {
      await add(tx.eu, -10)
      void watch.mock.lastCall?.[0].failAsVictim(() => new Promise(() => {}))
    },
    { retry: { maxAttempts: 1 } },
  )
  await expect(transfer).rejects.toMatchObject({ code: 'DEADLOCK' })
  expect(await balances(eu, us)).toEqual([100, 100])
})

it('does not retry a deadlock victim whose commit may have succeeded', async () => {
  const eu = await openBank()
  const us = await openBank()
  const watch = vi.spyOn(WaitMonitor.prototype, 'watch')
  onTestFinished(() => watch.mockRestore())
  async function loseReply() {
    await watch.mock.lastCall?.[0].failAsVictim(async () => {})
    throw new Error('connection reset')
  }
  const deposit = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf }).transaction(async (tx) => {
    await add(tx.eu, 10)
    failpoints.arm('store.commit.after', loseReply, { times: 1 })
  })
  await expect(deposit).rejects.toMatchObject({ outcome: 'unknown' })
  expect(await balances(eu)).toEqual([110])
})
