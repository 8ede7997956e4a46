import { inspect } from 'node:util'
import { type Holdfast, holdfast, type OwnTransaction, silentLog } from 'holdfast'
import pg from 'pg'
import * as v from 'valibot'
import type { TestContext } from 'vitest'
import { follow } from '#support/database/pgpool'
import { startPostgres } from '#support/postgres-server'
import { until } from '#support/wait'

/** Runs SQL on a new connection, whose own commits by default never wait for a standby. */
export async function rowsOf(url: string, text: string, options = '-c synchronous_commit=local') {
  const client = new pg.Client({ connectionString: url, options })
  await client.on('error', () => {}).connect()
  return (await client.query(text).finally(() => client.end())).rows
}

export const ordersOf = (hf: Holdfast<OwnTransaction>) =>
  hf.topic('orders', { events: { placed: v.string() }, key: String })

export type Shop = Awaited<ReturnType<typeof startShop>>

/** Starts a server for one test, with Holdfast's tables and a table `effect`. Holdfast uses an ordinary role. */
export async function startShop({ onTestFinished }: TestContext) {
  const server = await startPostgres({ max_prepared_transactions: '2' })
  const operator = (text: string) => rowsOf(server.url, text)
  await operator('create role shop login; alter database postgres owner to shop')
  const url = server.url.replace('//postgres@', '//shop@')
  const warnings: string[] = []
  const warn = (text: string, fields?: object) => void warnings.push(`${text}: ${inspect(fields)}`)
  const log = { ...silentLog, warn }
  const hf = holdfast(url, { log })
  onTestFinished(() => hf.close().finally(server.stop))
  await hf.migrate()
  await rowsOf(url, 'create table effect (name text)')

  const has = async (text: string) => (await operator(text)).length > 0
  const waitFor = (text: string) => until(() => has(text), { intervalMs: 100, what: text })
  async function set(name: string, value: string): Promise<void> {
    await operator(`alter system set ${name} = '${value}'`)
    await operator('select pg_reload_conf()')
    await waitFor(`select where current_setting('${name}') = '${value}'`)
    await operator('checkpoint') // commits wait for a standby only once the checkpointer has read the setting
  }
  const effects = async () => (await operator('select name from effect')).map(({ name }) => name).sort()
  return { server, url, hf, log, warnings, operator, waitFor, set, effects }
}

/** Replaces the data of `standby` with a copy that follows `primary`. Restarts both. */
export const makeStandby = (standby: Shop, primary: Shop) => follow(standby.server, primary.server)

export async function lockOutbox({ server }: Shop) {
  const client = new pg.Client(server.url).on('error', () => {})
  await client.connect()
  await client.query('begin; lock holdfast.holdfast_outbox')
  return client
}

export const write = (name: string) => async (tx: OwnTransaction) =>
  void (await tx.execute(`insert into effect values ('${name}')`))

export const BLOCKED = 'select from pg_locks where not granted'
export const WAITING = "select pid from pg_stat_activity where wait_event = 'SyncRep'"
