/** Two databases and their coordinator, as an application uses them. */
import { type Holdfast, holdfast, type OwnTransaction, silentLog, sql } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'

export interface ShopUrls {
  /** Also holds the decision log, unless `log` is given. */
  readonly orders: string
  readonly payments: string
  readonly log?: string
}

export function openShop(urls: ShopUrls, table = 'moved') {
  const open = (url: string) => holdfast(url, { log: silentLog })
  const [orders, payments] = [open(urls.orders), open(urls.payments)]
  const log = urls.log === undefined ? orders : open(urls.log)
  const twoPhase = createTwoPhase(log, { orders, payments }, { name: table })
  const idsOf = async (hf: Holdfast<OwnTransaction>) =>
    (await hf.transaction((tx) => tx.query(`select id from ${table}`))).map(({ id }) => String(id)).sort()
  return {
    orders,
    payments,
    log,
    twoPhase,
    async createTables() {
      for (const hf of new Set([orders, payments, log])) await hf.migrate()
      for (const hf of [orders, payments])
        await hf.transaction((tx) => tx.execute(`create table ${table} (id text primary key)`))
    },
    move: (id: string, timeoutMs = 30_000) =>
      twoPhase.transaction(
        async (tx) => {
          for (const one of [tx.orders, tx.payments])
            await one.execute(sql`insert into ${sql.ident(table)} (id) values (${id})`)
        },
        { timeoutMs },
      ),
    recover: () => twoPhase.recover({ inDoubtTimeoutMs: 0 }),
    rows: async () => ({ orders: await idsOf(orders), payments: await idsOf(payments) }),
    /** Finds the row that a transaction has written in one database, as the guide describes. */
    async rowOf(id: string, side: 'orders' | 'payments'): Promise<string | undefined> {
      const hf = { orders, payments }[side]
      const xid =
        hf === log
          ? sql`select xid::text from holdfast.holdfast_two_phase where id = ${id}`
          : sql`select xmin::text from holdfast.holdfast_two_phase_receipt where id = ${id}`
      const [row] = await hf.transaction((tx) =>
        tx.query(sql`select id from ${sql.ident(table)} where xmin::text in (${xid})`),
      )
      return row?.id as string | undefined
    },
    async [Symbol.asyncDispose]() {
      for (const hf of new Set([log, orders, payments])) await hf.close()
    },
  }
}
