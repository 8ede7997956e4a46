/** Two processes debit the same accounts in every form that a lock allows, and take turns at standing still. */
import { randomUUID } from 'node:crypto'
import { silentLog } from 'holdfast'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { startFixture } from '#support/process'
import { casesOf, SEED } from '#support/random/cases'
import { describeWith, etcdServer, redisServer, zookeeperServer } from '#support/servers'
import type { EngineAt } from './engines.ts'
import type { Outcome, Setup } from './teller.ts'

const ACCOUNTS = 12
const TITLE = 'stores exactly the debits that paused holders have confirmed'

it(`the store ${TITLE}`, () => pauseHolders(undefined))

const [Redis, etcd, ZooKeeper] = await Promise.all([redisServer(), etcdServer(), zookeeperServer()])
for (const [kind, server] of Object.entries({ Redis, etcd, ZooKeeper }))
  describeWith(server, kind, (url) => it(TITLE, () => pauseHolders({ kind, url } as EngineAt)))

async function pauseHolders(engine: EngineAt | undefined): Promise<void> {
  await using database = await freshHoldfast('postgres', { log: silentLog })
  await database.query(
    `create table account as select id, 0 as balance from generate_series(1, ${ACCOUNTS}) as id`,
  )
  const namespace = randomUUID()
  const tellers = [0, 1].map((n) => {
    const setup: Setup = { store: database.url, engine, namespace, seed: SEED + n, accounts: ACCOUNTS }
    return startFixture<Outcome>(new URL('teller.ts', import.meta.url), { args: [JSON.stringify(setup)] })
  })
  for (const teller of tellers) await teller.line(() => true)

  for (let round = 0; round < casesOf(2); round++) {
    const [paused, other] = (round % 2 === 0 ? tellers : tellers.toReversed()) as [Teller, Teller]
    const running = paused.lines.length
    await paused.line(() => paused.lines.length >= running + ACCOUNTS)
    paused.freeze()
    // A holder that stands still between its write and its commit blocks that account, so not all can be taken over.
    const since = other.lines.length
    const sinceMs = performance.now()
    const served = () => new Set(other.lines.slice(since).map(({ account }) => account)).size
    await other.line(() => performance.now() - sinceMs > 3_500 && served() > ACCOUNTS / 2)
    paused.thaw()
  }
  for (const teller of tellers) teller.send('stop')
  for (const teller of tellers) expect(await teller.exited, teller.stderr()).toMatchObject({ code: 0 })

  const outcomes = tellers.flatMap(({ lines }) => lines)
  const confirmed = (id: number) =>
    outcomes.filter(({ account, result }) => account === id && result === 'confirmed').length
  const stored = await database.query('select id, -balance as debits from account order by id')
  expect(stored).toEqual(stored.map(({ id }) => ({ id, debits: confirmed(Number(id)) })))
  expect(outcomes.filter(({ result }) => result === 'refused')).not.toEqual([])
}

type Teller = ReturnType<typeof startFixture<Outcome>>
