/** Opens the shop in a test, places orders, and counts their effects. */
import type { Holdfast, HoldfastOptions } from 'holdfast'
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import { until } from '#support/wait'
import { CUSTOMERS, connect, effectsOf, type Library, type Shop, type Tx } from './shop.ts'

export function open(library: Library, url: string, options?: HoldfastOptions): Holdfast<Tx> {
  const { hf, close } = connect(library, url, options)
  onTestFinished(close)
  return hf
}

export const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, i) => from + i)

/** Sends each order until it is accepted, and then once more. */
export async function placeOrders(shop: Shop, ids: readonly number[]): Promise<void> {
  const place = async (id: number, customer = id % CUSTOMERS) => {
    await (await shop.of(customer)).place({ id, customer })
    return true
  }
  const insist = (id: number) => until(() => place(id), { intervalMs: 200 })
  await Promise.all(ids.map((id) => insist(id).then(() => insist(id))))
}

export async function query<Row extends object>(url: string, text: string): Promise<Row[]> {
  const client = new pg.Client({ connectionString: url })
  await client.on('error', () => {}).connect()
  return (await client.query<Row>(text).finally(() => client.end())).rows
}

/** Waits until the orders have been shipped, and expects each of their effects once. */
export async function expectOnce(
  urls: readonly string[],
  table: string,
  ids: readonly number[],
): Promise<void> {
  const read = (url: string) =>
    query<{ row: string }>(
      url,
      `select concat_ws(' ', id, what, updates) as row from ${table} where id in (${ids})`,
    )
  await expect
    .poll(
      async () =>
        (await Promise.all(urls.map(read)))
          .flat()
          .map(({ row }) => row)
          .sort(),
      { interval: 300 },
    )
    .toEqual(effectsOf(ids).sort())
}
