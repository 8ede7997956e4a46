/**
 * The server commits, and dies before its confirmation arrives. Each proxy reports that in its own way, and the
 * application repeats every call whose outcome is `not-applied`.
 */
import { randomUUID } from 'node:crypto'
import { drizzle } from 'drizzle-orm/node-postgres'
import { type Holdfast, type HoldfastError, holdfast, silentLog } from 'holdfast'
import { holdfast as onDrizzle } from 'holdfast/drizzle'
import { holdfast as onKnex } from 'holdfast/knex'
import { holdfast as onKysely } from 'holdfast/kysely'
import { updateVersioned } from 'holdfast/lock'
import { holdfast as onPg } from 'holdfast/pg'
import { holdfast as onPostgresJs } from 'holdfast/postgres-js'
import { createTwoPhase } from 'holdfast/two-phase'
import knex from 'knex'
import { CompiledQuery, Kysely, PostgresDialect } from 'kysely'
import pg from 'pg'
import postgres from 'postgres'
import * as v from 'valibot'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startPgpool } from '#support/database/pgpool'
import type { Foreign } from '#support/foreign'
import { pgbouncerServer } from '#support/pgbouncer'
import { type PostgresServer, startPostgres } from '#support/postgres-server'
import { type TcpProxy, tcpProxy } from '#support/tcp-proxy'
import { until } from '#support/wait'
import { query } from '../../shards/client.ts'

const OPTIONS = { log: silentLog }
const COMMITTED = 'C\0\0\0\x0bCOMMIT\0'

/** The relay ends the connection that has sent `sent`, when the server's response contains `reply`. */
let fault: { readonly sent: string; readonly reply: string; connection?: number } | undefined
const relays: TcpProxy[] = []

async function relayTo(url: string): Promise<string> {
  const relay = await tcpProxy({
    target: { host: '127.0.0.1', port: Number(new URL(url).port) },
    onChunk(chunk, direction, connection) {
      if (fault && direction === 'up' && chunk.includes(fault.sent)) fault.connection = connection
      if (direction === 'up' || fault?.connection !== connection || !chunk.includes(fault.reply))
        return undefined
      fault = undefined
      return 'cut'
    },
  })
  relays.push(relay)
  return Object.assign(new URL(url), { port: relay.port }).href
}

interface Servers {
  readonly url: string
  readonly direct: string
  readonly primary: PostgresServer
  stop(): Promise<void>
  catchUp?(): Promise<void>
}

async function behind(proxy: (relayed: string) => Promise<string>): Promise<Servers> {
  const server = await startPostgres()
  return {
    url: await proxy(await relayTo(server.url)),
    direct: server.url,
    primary: server,
    stop: server.stop,
  }
}

async function pgbouncer(mode: 'transaction' | 'session', url: string): Promise<string> {
  const server = await pgbouncerServer(mode, url, { default_pool_size: 20 })
  if ('missing' in server) throw new Error(server.missing)
  return server.url
}

const PROXIES: Record<string, () => Promise<Servers>> = {
  'no proxy': () => behind(async (url) => url),
  'PgBouncer by session': () => behind((url) => pgbouncer('session', url)),
  'PgBouncer by transaction': () => behind((url) => pgbouncer('transaction', url)),
  async 'Pgpool-II'() {
    const pgpool = await startPgpool({}, relayTo)
    return { ...pgpool, direct: pgpool.primaryUrl }
  },
}

function poolOf(url: string): pg.Pool {
  const pool = new pg.Pool({ connectionString: url, max: 4 })
  onTestFinished(() => pool.end())
  return pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {}))
}

/** Each returns Holdfast on that library, and a function that runs a statement in its transaction. */
const LIBRARIES: Record<
  string,
  (url: string) => [Holdfast<Foreign>, (tx: Foreign, text: string) => unknown]
> = {
  'a connection string': (url) => [holdfast(url, OPTIONS), (tx, text) => tx.execute(text)],
  pg: (url) => [onPg(poolOf(url), OPTIONS), (tx, text) => tx.query(text)],
  Drizzle: (url) => [onDrizzle(drizzle(poolOf(url)), OPTIONS), (tx, text) => tx.execute(text)],
  Kysely(url) {
    const pool = poolOf(url)
    const db = new Kysely({ dialect: new PostgresDialect({ pool }) })
    return [onKysely(db, { ...OPTIONS, pool }), (tx, text) => tx.executeQuery(CompiledQuery.raw(text))]
  },
  Knex(url) {
    const db = knex({ client: 'pg', connection: url, pool: { min: 0, max: 4 }, log: { warn() {} } })
    onTestFinished(() => db.destroy())
    return [onKnex(db, OPTIONS), (tx, text) => tx.raw(text)]
  },
  'postgres.js'(url) {
    const db = postgres(url, { max: 4, prepare: false, onnotice() {} })
    onTestFinished(() => db.end({ timeout: 0 }))
    return [onPostgresJs(db, OPTIONS), (tx, text) => tx.unsafe(text)]
  },
}

const SLOW_COMMITS = `
  create function pause() returns trigger language plpgsql as 'begin perform pg_sleep(0.05); return null; end';
  create constraint trigger pause after insert on effect initially deferred for each row execute function pause()`

const failureOf = (call: Promise<unknown>): Promise<HoldfastError | undefined> =>
  call.then(
    () => undefined,
    (error) => error,
  )

describe.each(Object.entries(PROXIES))('behind %s', (title, start) => {
  let servers: Servers
  beforeAll(async () => {
    servers = await start()
    return async () => {
      await Promise.all(relays.splice(0).map((relay) => relay.close()))
      await servers.stop()
    }
  })

  async function database(library: string) {
    const name = `shop_${randomUUID().slice(0, 8)}`
    await query(servers.direct, `create database ${name}`)
    const [url, direct] = [servers.url, servers.direct].map(
      (server) => Object.assign(new URL(server), { pathname: name }).href,
    ) as [string, string]
    const owner = holdfast(direct)
    await owner.migrate().finally(() => owner.close())
    await query(direct, 'create table effect (what text unique deferrable initially deferred)')
    await servers.catchUp?.()
    const [hf, run] = (LIBRARIES[library] as (typeof LIBRARIES)[string])(url)
    onTestFinished(() => hf.close())
    return {
      hf,
      direct,
      note: (tx: Foreign, what: string) => run(tx, `insert into effect values ('${what}')`),
      count: async (rows: string) => (await query(direct, `select from ${rows}`)).length,
    }
  }

  it.each(Object.keys(LIBRARIES))(
    'reports a commit as unknown, and a rejection as not applied, with %s',
    async (library) => {
      const { hf, note, count } = await database(library)
      const payments = hf.topic('payments', { events: { made: v.string() }, key: String })
      for (const what of ['plain', 'with an event']) {
        fault = { sent: what, reply: COMMITTED }
        const paid = hf.transaction(async (tx) => {
          await note(tx, what)
          if (what !== 'plain') await payments.publish(tx, 'made', 'it')
        })
        expect(await failureOf(paid)).toMatchObject({ code: 'COMMIT_UNKNOWN', outcome: 'unknown' })
        expect(await count(`effect where what = '${what}'`)).toBe(1)
      }
      expect(await failureOf(hf.transaction(async (tx) => note(tx, 'plain')))).toMatchObject({
        code: 'CONSTRAINT_VIOLATED',
        outcome: 'not-applied',
      })
    },
  )

  it('reports a statement that commits by itself as unknown', async () => {
    const { hf, count } = await database('a connection string')
    await hf.transaction((tx) =>
      tx.execute("create table dish as select 1 as id, 'soup' as name, 1::bigint as version"),
    )
    await servers.catchUp?.()
    await updateVersioned(hf, 'dish', { id: 1 }, '1', { name: 'stew' })
    fault = { sent: 'curry', reply: 'Z\0\0\0\x05I' } // ready, and outside a transaction
    const failure = await failureOf(updateVersioned(hf, 'dish', { id: 1 }, '2', { name: 'curry' }))
    expect(failure).toMatchObject({ code: 'COMMIT_UNKNOWN', outcome: 'unknown' })
    expect(await count("dish where name = 'curry'")).toBe(1)
  })

  // Two-phase commit does not work through a pooler in transaction mode.
  const moments = title.endsWith('transaction')
    ? []
    : ['pg', 'Kysely'].flatMap((library) => [
        [library, 'debit', COMMITTED],
        [library, 'credit', 'PREPARE TRANSACTION\0'],
      ])
  it.each(moments)(
    'keeps both halves of a transfer or neither, with %s and a lost %s',
    async (library, sent, reply) => {
      const [eu, us] = [await database(library), await database(library)]
      const both = createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf })
      fault = { sent, reply }
      const failure = await failureOf(
        both.transaction(async (tx) => {
          await eu.note(tx.eu, 'debit')
          await us.note(tx.us, 'credit')
        }),
      )
      expect(fault).toBeUndefined()
      await until(async () => {
        await both.recover({ inDoubtTimeoutMs: 0 })
        return (await us.count('pg_prepared_xacts')) === 0
      })
      const stored = [await eu.count('effect'), await us.count('effect')]
      expect(stored).toEqual(sent === 'debit' || failure === undefined ? [1, 1] : [0, 0])
      if (sent === 'debit') expect(failure?.outcome).not.toBe('not-applied')
    },
  )

  it('gives each commit a true outcome when the server is killed during many', async () => {
    const shops = []
    for (const library of Object.keys(LIBRARIES)) shops.push(await database(library))
    // A slow trigger keeps each commit open for a moment, so that the kill meets many of them.
    for (const { direct } of shops) await query(direct, SLOW_COMMITS)
    let [isKilled, confirmed] = [false, 0]
    async function payUntilKilled({ hf, note }: Awaited<ReturnType<typeof database>>) {
      const outcomes = new Map<string, string>()
      while (!isKilled) {
        const what = randomUUID()
        // If the kill meets the statement instead of the commit, the caller may get the library's own error back.
        let thrown: unknown
        async function pay(tx: Foreign): Promise<void> {
          try {
            await note(tx, what)
          } catch (error) {
            thrown = error
            throw error
          }
        }
        const failure = await failureOf(hf.transaction(pay, { timeoutMs: 5_000 }))
        const otherwise = failure === thrown ? 'not-applied' : String(failure)
        outcomes.set(what, failure === undefined ? 'applied' : (failure.outcome ?? otherwise))
        confirmed += Number(failure === undefined)
      }
      return outcomes
    }
    const paying = shops.flatMap((shop) =>
      [1, 2, 3].map(async () => ({ shop, outcomes: await payUntilKilled(shop) })),
    )
    await until(() => confirmed > 100)
    await servers.primary.crash()
    isKilled = true
    await servers.primary.start()

    const seen = new Set<string>()
    for (const { shop, outcomes } of await Promise.all(paying)) {
      const stored = new Set(
        (await query(shop.direct, 'select what from effect')).map((row) => Object(row).what),
      )
      for (const [what, outcome] of outcomes) {
        seen.add(outcome)
        if (outcome !== 'unknown') expect(outcome).toBe(stored.has(what) ? 'applied' : 'not-applied')
      }
    }
    expect(seen).toContain('unknown')
  })
})
