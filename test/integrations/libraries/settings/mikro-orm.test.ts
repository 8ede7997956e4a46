/** MikroORM keeps a request's filters, schema and session variables in the entity manager of its context. */
import { silentLog } from 'holdfast'
import { readVersioned, updateVersioned } from 'holdfast/lock'
import { holdfast } from 'holdfast/mikro-orm'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import type { Foreign } from '#support/foreign'
import { freshDatabase } from '#support/postgres'
import { loader, poolOf } from '../libraries.ts'
import { versions } from '../setups.ts'
import { inBackground, inRequest } from './callers.ts'

afterEach(() => void vi.unstubAllEnvs())

describe.each(versions)('the %s MikroORM', (version) => {
  const load = loader(version)
  const { MikroORM, EntitySchema, RequestContext } = load('@mikro-orm/postgresql')

  async function openShop(settings?: object) {
    const { url, drop } = await freshDatabase()
    const pool = poolOf({ load, at: url, max: 4 })
    await pool.query(`
      create table invoice (id integer, tenant text, state text, due timestamp, version integer default 1);
      insert into invoice values (1, 'acme'), (2, 'globex');
      create schema eu;
      create table eu.invoice as table invoice`)
    const properties = {
      id: { type: 'integer', primary: true },
      tenant: { type: 'text' },
      state: { type: 'text' },
      due: { type: 'Date', columnType: 'timestamp' },
    }
    const invoice = new EntitySchema({ name: 'invoice', schema: '*', properties })
    const orm = await MikroORM.init({ entities: [invoice], clientUrl: url, ...settings })
    const hf = holdfast<Foreign>(orm, { pool, log: silentLog })
    onTestFinished(async () => {
      await hf.close()
      await Promise.all([orm.close(), pool.end()])
      await drop()
    })
    await hf.migrate()
    return {
      orm,
      hf,
      pool,
      invoice,
      asTenant: <T>(tenant: unknown, work: () => T): T =>
        RequestContext.create(
          orm.em,
          () => {
            orm.em.addFilter({ name: 'tenant', cond: { tenant } })
            return work()
          },
          { schema: 'eu' },
        ),
      async cancelAll(em: Foreign): Promise<void> {
        for (const row of await em.find(invoice, {})) row.state = 'cancelled'
      },
      /** Returns the cancelled invoices, and opens them again. */
      async cancelled(): Promise<string[]> {
        const found: string[] = []
        for (const schema of ['eu', 'public']) {
          const reopen = `update ${schema}.invoice set state = null where state = 'cancelled' returning tenant`
          for (const { tenant } of (await pool.query(reopen)).rows) found.push(`${schema} ${tenant}`)
        }
        return found.sort()
      },
    }
  }

  it("keeps the request's filters and schema, but not in background work", async () => {
    const { orm, hf, asTenant, cancelAll, cancelled } = await openShop()
    await asTenant('acme', () => orm.em.transactional(cancelAll))
    expect(await cancelled()).toEqual(['eu acme'])
    for (const [name, call] of Object.entries({ ...inRequest, ...inBackground })) {
      await asTenant('acme', () => call(hf, name, cancelAll))
      expect(await cancelled(), name).toEqual(
        name in inRequest ? ['eu acme'] : ['public acme', 'public globex'],
      )
    }
  })

  it('gives background work the request context that the `context` option restores', async () => {
    const { orm, pool, asTenant, cancelAll, cancelled } = await openShop()
    const hf = holdfast(orm, { pool, context: { capture: () => 'globex', restore: asTenant } })
    onTestFinished(() => hf.close())
    for (const [name, call] of Object.entries(inBackground)) {
      await asTenant('acme', () => call(hf, name, cancelAll))
      expect(await cancelled(), name).toEqual(['eu globex'])
    }
  })

  it('keeps two ORMs apart, even if one is called in a transaction of the other', async () => {
    const [first, second] = [await openShop(), await openShop()]
    await first.asTenant('acme', () =>
      second.hf.transaction(async (em) => {
        await second.cancelAll(em)
        await first.hf.transaction(first.cancelAll)
      }),
    )
    expect(await first.cancelled()).toEqual(['eu acme'])
    expect(await second.cancelled()).toEqual(['public acme', 'public globex'])
  })

  it("does not share the request's entities", async () => {
    const { orm, hf, invoice, asTenant, cancelAll, cancelled } = await openShop()
    async function request(em: Foreign): Promise<void> {
      const loaded = await em.findOne(invoice, 1)
      await hf.transaction(async (tx) => {
        expect(await tx.findOne(invoice, 1)).not.toBe(loaded)
        await cancelAll(tx)
      })
    }
    const outer = () => orm.em.transactional(request, { ignoreNestedTransactions: true })
    await expect(asTenant('acme', outer)).rejects.toThrow('even if your open transaction rolled back')
    expect(await cancelled()).toEqual([])
    await asTenant('acme', () => request(orm.em))
    expect(await cancelled()).toEqual(['eu acme'])
  })

  it.each([
    ['TZ=UTC', 'UTC', (due: Date) => due],
    ['text', 'Asia/Tokyo', (due: Date) => due.toISOString()],
  ])("keeps an entity's date if you follow the error's advice to use %s", async (_, zone, convert) => {
    vi.stubEnv('TZ', zone)
    const { orm, hf, pool, invoice } = await openShop()
    await pool.query("update invoice set due = '2026-05-01 12:00'")
    const { due } = await orm.em.fork().findOne(invoice, 1)
    expect(due).toEqual(new Date('2026-05-01T12:00Z'))
    await updateVersioned(hf, 'invoice', { id: 1 }, 1, { due: convert(due) })
    expect((await readVersioned(hf, 'invoice', { id: 1 }))?.row.due).toBe('2026-05-01 12:00:00')
  })

  it('accepts a Date outside UTC if MikroORM stores local time', async () => {
    vi.stubEnv('TZ', 'Asia/Tokyo')
    const { hf } = await openShop({ forceUtcTimezone: false })
    await updateVersioned(hf, 'invoice', { id: 1 }, 1, { due: new Date('2026-01-15T02:00Z') })
    expect((await readVersioned(hf, 'invoice', { id: 1 }))?.row.due).toBe('2026-01-15 11:00:00')
  })

  if (version === 'newest') {
    it("applies the request's session context to the application's rows, at any isolation level", async () => {
      const { orm, pool, cancelAll, cancelled } = await openShop()
      await pool.query(`
        grant all on invoice to pg_monitor;
        alter table invoice enable row level security;
        create policy own on invoice using (tenant = current_setting('app.tenant'))`)
      // Without `pool`, Holdfast's own transactions go through MikroORM too, and the role may not use their tables.
      const hf = holdfast<Foreign>(orm)
      onTestFinished(() => hf.close())
      await RequestContext.create(orm.em, async () => {
        orm.em.setSessionContext({ role: 'pg_monitor', variables: { 'app.tenant': 'acme' } })
        await hf.transaction(cancelAll, { isolation: 'serializable' })
        expect(await readVersioned(hf, 'invoice', { id: 2 })).toBeUndefined()
        await hf.job('mail', () => {}).start(hf, undefined)
      })
      expect(await cancelled()).toEqual(['public acme'])
    })
  }
})
