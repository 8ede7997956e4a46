/** The requests of the benchmark `requests`, with Holdfast's default options and by hand. */
import { createHash, randomUUID } from 'node:crypto'
import { type Holdfast, sql } from 'holdfast'
import { lockRows, updateVersioned } from 'holdfast/lock'
import type { Foreign } from '../../test/support/foreign.ts'
import { benchTopic } from '../lib/topic.ts'
import type { Library, Wallet } from './libraries.ts'

export const CLIENTS = 8
/** Each client has its own rows, so requests never wait for each other. */
const ROWS_PER_CLIENT = 125
const ROWS = CLIENTS * ROWS_PER_CLIENT

export const TABLES = `
  create table effect (n integer);
  create table request (key text primary key, hash text, result text, at timestamptz default now());
  create index on request (at);
  create table outbox (id bigserial primary key, key text, payload text);
  create table wallet (id integer primary key, balance integer not null) with (fillfactor = 50);
  create table dish (id integer primary key, name text, version integer not null) with (fillfactor = 50);
  insert into wallet select id, 1000000 from generate_series(0, ${2 * ROWS - 1}) as id;
  insert into dish select id, 'soup', 1 from generate_series(0, ${ROWS - 1}) as id;
  analyze wallet, dish`

/** Each request adds one to this number. */
export const COUNT_EFFECTS = `
  select (select count(*) from effect)
    + (select sum(balance) from wallet where id % 2 = 1)
    + (select sum(version) from dish) as effects`

export const CASES = ['transaction', 'transfer', 'once', 'versioned', 'versioned in tx'] as const
export type Case = (typeof CASES)[number]
export type Requests = Record<Case, (client: number) => Promise<unknown>>

let serial = 0
const versions = Array.from({ length: ROWS }, () => 1)
const nextRowOf = (client: number) => client * ROWS_PER_CLIENT + (++serial % ROWS_PER_CLIENT)
const newOrder = () => ({ key: 'order', value: ++serial })

export function withHoldfast(library: Library, hf: Holdfast<Foreign>): Requests {
  const topic = benchTopic(hf, 'orders')
  const lock = async (tx: Foreign, [from, to]: [number, number]): Promise<Foreign> =>
    lockRows(hf, tx, 'wallet', sql`id in (${from}, ${to})`, { orderBy: ['id'] })
  const rename: Library['renameDish'] = async (tx, id, version, name) =>
    Number(await updateVersioned(hf, tx, 'dish', { id }, version, { name }))
  return {
    transaction: () => hf.transaction(async (tx) => void (await library.insert(tx, ++serial))),
    transfer: (client) => hf.transaction((tx) => transfer({ ...library, lockWallets: lock }, tx, client)),
    once() {
      const order = newOrder()
      return hf.once({ scope: 'shop', idempotencyKey: randomUUID(), input: order }, async (tx) => {
        await library.insert(tx, order.value)
        await topic.publish(tx, 'sent', order)
        return 'placed'
      })
    },
    versioned: (client) => saveDish(rename, hf, client),
    'versioned in tx': (client) => hf.transaction((tx) => saveDish(rename, tx, client)),
  }
}

/** Sends one statement after the other, as most applications do. */
export function byHand(library: Library): Requests {
  const { transaction, renameDish } = library
  return {
    transaction: () => transaction(async (tx) => library.insert(tx, ++serial)),
    transfer: (client) => transaction((tx) => transfer(library, tx, client)),
    once: () =>
      transaction(async (tx) => {
        const [key, order, run] = [randomUUID(), newOrder(), library.raw(tx)]
        const payload = JSON.stringify(order)
        const hash = createHash('sha256').update(payload).digest('base64url')
        await run`insert into request (key, hash) values (${key}, ${hash}) on conflict do nothing`
        await library.insert(tx, order.value)
        await run`insert into outbox (key, payload) values (${order.key}, ${payload})`
        await run`update request set result = ${'placed'} where key = ${key}`
      }),
    versioned: (client) => saveDish(renameDish, library.root, client),
    'versioned in tx': (client) => transaction((tx) => saveDish(renameDish, tx, client)),
  }
}

async function transfer({ lockWallets, saveWallet }: Library, tx: Foreign, client: number): Promise<void> {
  const id = 2 * nextRowOf(client)
  const [from, to] = (await lockWallets(tx, [id, id + 1])) as [Wallet, Wallet]
  await saveWallet(tx, { id: from.id, balance: from.balance - 1 })
  await saveWallet(tx, { id: to.id, balance: to.balance + 1 })
}

async function saveDish(rename: Library['renameDish'], tx: Foreign, client: number): Promise<void> {
  const id = nextRowOf(client)
  versions[id] = await rename(tx, id, versions[id] as number, `soup ${serial}`)
}
