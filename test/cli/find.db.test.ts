import { createServer } from 'node:http'
import { holdfast as connect, HoldfastError, silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { sagaStep, toNodeHandler } from 'holdfast/http'
import pg from 'pg'
import { describe, expect, inject, it, onTestFinished } from 'vitest'
import { databaseUrl } from '#support/database/sources'
import { freshShop } from '../api/messages/shop.ts'
import { listen } from '../participant/listen.ts'
import { holdfast } from './run.ts'

/**
 * Creates a database with an English collation, which sorts punctuation before digits and letters, or ignores
 * it.
 */
async function englishDatabase() {
  const server = new pg.Pool({ connectionString: inject('postgresUrl') })
  const name = `english_${crypto.randomUUID().slice(0, 8)}`
  // Before PostgreSQL 15, a database can only have a locale of the operating system.
  const hasIcu = (await server.query('show server_version_num')).rows[0].server_version_num >= 150_000
  const locale = hasIcu ? `locale_provider icu icu_locale 'en-US-u-ka-shifted'` : ''
  await server.query(`create database ${name} template template0 encoding 'utf8' ${locale}`)
  const url = databaseUrl(inject('postgresUrl'), name)
  const hf = connect(url, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await server.query(`drop database ${name} with (force)`)
    await server.end()
  })
  await hf.migrate()
  return { hf, url }
}

/** Runs a checkout for each id. The card of `o-2` is declined, and `o-1` is refunded. */
async function placeOrders(payments: Awaited<ReturnType<typeof englishDatabase>>, ...ids: string[]) {
  const refuse = (reason: string) => Promise.reject(new HoldfastError('STEP_REFUSED', { reason }))
  const charge = sagaStep(payments.hf, {
    do: async (_tx, id) => (id === 'o-2' ? refuse('declined') : 'card 4242'),
    compensate() {},
  })
  await using service = await listen(createServer(toNodeHandler(charge)))
  const { hf, url } = await freshShop('sqlite')
  const tip = hf.saga('tip', (s) => s.http('tip', { url: service.url, input: 1, compensate: true }))
  const checkout = hf.saga('checkout', async (s) => {
    await s.http('charge', { url: service.url, input: s.sagaId, compensate: true })
    if (s.sagaId === 'o-1') await s.step('reserve', () => refuse('sold_out'))
    if (s.sagaId === 'o-3') await s.child('extra', tip, undefined)
  })
  for (const id of ids) await checkout.start(hf, undefined, { id })
  await hf.worker([checkout, tip]).drain()
  return url
}

describe.each([
  ['SQLite', () => freshShop('sqlite')],
  ['PostgreSQL', () => freshShop('postgres')],
  ['PostgreSQL with an English collation', englishDatabase],
])('a participant on %s', (_, open) => {
  it('shows the steps of one saga, and none of a saga with a similar id', async () => {
    const payments = await open()
    await placeOrders(payments, 'o-1', 'o-10', 'o1', 'O-1', 'o-1~b', 'o-2', 'o-3')
    const admin = createAdmin(payments.hf)
    const stepsOf = async (id: string) =>
      (await admin.find(id)).steps.map(({ step, phase, outcome }) => `${step} ${phase} ${outcome}`)
    const refunded = ['charge do done', 'charge compensate done']
    expect(await stepsOf('o-1')).toEqual(refunded)
    expect(await stepsOf(String((await admin.find('o-1')).steps[0]?.sagaId))).toEqual(refunded)
    expect(await stepsOf('o-1~b')).toEqual(['charge do done'])
    expect(await stepsOf('o-3')).toEqual(['charge do done', 'tip do done'])
    for (const id of ['o-', 'o-99', 'o-%']) expect(await stepsOf(id)).toEqual([])
    const { out } = await holdfast(['find', 'o-2', '--store', payments.url])
    expect(out).toContain('step "charge": refused (declined)')
    expect(JSON.stringify(await admin.find('o-1'))).not.toContain('4242')
  })
})

it('accepts the id that logs print, and prefers an exact id', async () => {
  const payments = await freshShop('sqlite')
  const orders = await placeOrders(payments, 'o-1', 'o-1~b')
  const logged = String((await createAdmin(payments.hf).find('o-1')).steps[0]?.sagaId)
  const run = async (...words: string[]) => (await holdfast([...words, '--store', orders, '--json'])).json()
  expect((await run('sagas', 'show', logged)).id).toBe('o-1')
  expect((await run('sagas', 'show', 'o-1~b')).id).toBe('o-1~b')
  expect((await run('find', logged)).work).toMatchObject([{ id: 'o-1' }])
  expect((await run('find', 'o-1~b')).work).toMatchObject([{ id: 'o-1~b' }])
})

describe('several stores', () => {
  it('are labeled without their passwords, and are still searched if one is down', async () => {
    const payments = await freshShop('postgres')
    const orders = await placeOrders(payments, 'o-1')
    const stores = ['postgres://app:hunter2@127.0.0.1:1/stock', orders, payments.url].flatMap((url) => [
      '--store',
      url,
    ])
    const found = await holdfast(['find', 'o-1', ...stores])
    expect(found.out).toMatch(
      /:1\/stock.*\n\nsqlite:.*\n {2}saga checkout[\s\S]*\n\npostgres:.*\n.*\n.*step "charge": done/,
    )
    const status = await holdfast([...stores.slice(0, 2), 'status', ...stores.slice(2), '--json'])
    expect(Object.values(status.json().stores)).toMatchObject([{ ok: false }, { ok: true }, { ok: true }])
    expect([found.code, status.code]).toEqual([2, 2])
    expect(found.out + found.err + status.out + status.err).not.toContain('hunter2')
  })

  it.each([
    'migrate --store sqlite:a --store sqlite:b',
    '--store sqlite:a sagas cancel o-1 --store sqlite:b',
    'sagas --store sqlite:a list --store=sqlite:b',
  ])('are rejected in "%s"', async (line) => {
    expect(await holdfast(line.split(' '))).toMatchObject({
      code: 64,
      err: expect.stringContaining('only once'),
    })
  })
})
