/** Settings of a database whose symptoms point to another cause. */
import { randomUUID } from 'node:crypto'
import { holdfast, silentLog } from 'holdfast'
import { reset } from 'holdfast/testing'
import { createTwoPhase } from 'holdfast/two-phase'
import { expect, inject, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { freshDatabase } from '#support/postgres'
import { rowsOf } from '../../api/incidents/server.ts'
import { holdfast as command } from '../run.ts'

const uniqueName = () => `t_${randomUUID().replaceAll('-', '')}`

/** Returns a database whose tables all have row-level security, and the connection string of the application's role. */
async function hardened() {
  const database = await freshDatabase('migrated')
  const role = uniqueName()
  const asOwner = (text: string) => rowsOf(database.url, text)
  await asOwner(`
    create role ${role} login password 'secret';
    grant usage on schema holdfast to ${role};
    grant select, insert, update, delete on all tables in schema holdfast to ${role};
    grant select on all sequences in schema holdfast to ${role};
    grant execute on all functions in schema holdfast to ${role}`)
  const tables = await asOwner(
    "select 'holdfast.' || tablename as name from pg_tables where schemaname = 'holdfast'",
  )
  const forEachTable = (text: (name: string) => string) =>
    asOwner(tables.map(({ name }) => text(name)).join(';'))
  await forEachTable((name) => `alter table ${name} enable row level security`)
  const url = Object.assign(new URL(database.url), { username: role, password: 'secret' }).href
  const hf = holdfast(url, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await asOwner(`drop owned by ${role}; drop role ${role}`)
    await database.drop()
  })
  return { hf, url, asOwner, forEachTable }
}

async function doctor(url: string) {
  const outcome = await command(['doctor', '--store', url, '--json'])
  const findings: Record<'level' | 'check' | 'advice', string>[] = outcome.json().findings
  return { code: outcome.code, findings }
}

it('names row-level security in each error, and never advises dropping the tables', async () => {
  const { hf, url } = await hardened()
  await using log = await freshHoldfast('postgres')
  const calls = [
    () => hf.job('invoice', () => {}).start(hf),
    () => hf.migrate(),
    () => reset(hf, { database: new URL(url).pathname.slice(1) }),
    () => createTwoPhase(log.hf, { hf }).check(),
  ]
  for (const call of calls) {
    const error = await call().catch((thrown) => thrown)
    expect(error.code).toBe('SCHEMA_VERSION_MISMATCH')
    expect(error.message).toMatch(/row-level security/)
    expect(error.message).not.toMatch(/\bdrop\b/)
  }
})

it.each(['status', 'doctor', 'migrate'])('fails %s if row-level security hides the rows', async (name) => {
  const { code, out, err } = await command([name, '--store', (await hardened()).url])
  expect(code).not.toBe(0)
  expect(out + err).toMatch(/row-level security/)
  expect(out + err).not.toMatch(/\bdrop\b|tables are missing/)
})

it('fails status if only some tables are hidden, unless they have a policy', async () => {
  const { url, asOwner, forEachTable } = await hardened()
  await asOwner('alter table holdfast.holdfast_schema disable row level security')
  const { code, out } = await command(['status', '--store', url])
  expect([code, out]).toEqual([1, expect.stringContaining('row-level security')])
  await forEachTable((name) => `create policy everything on ${name} using (true)`)
  expect((await command(['status', '--store', url])).code).toBe(0)
})

it("keeps a worker waiting until an operator has followed doctor's advice", async () => {
  const { hf, url, asOwner } = await hardened()
  const invoice = hf.job('invoice', () => 'sent')
  const worker = hf.worker([invoice])
  const started = worker.start()
  await expect.poll(() => worker.health().lastError).toMatch(/row-level security/)
  expect(worker.health().state).not.toBe('failed')
  for (const { check, advice } of (await doctor(url)).findings)
    if (check.startsWith('row-security-')) await asOwner(advice.replace(/^.*: /, ''))
  await started
  expect(await (await invoice.start(hf)).result()).toBe('sent')
})

it('only warns about tables that have a policy', async () => {
  const { hf, url, forEachTable } = await hardened()
  await forEachTable((name) => `create policy everything on ${name} using (true)`)
  const { code, findings } = await doctor(url)
  const levels = findings.filter(({ check }) => check.startsWith('row-security-')).map(({ level }) => level)
  expect([code, new Set(levels)]).toEqual([0, new Set(['warning'])])
  await hf.job('invoice', () => {}).start(hf)
})

it.each([
  ['LATIN1', 'problem'],
  ['WIN1252', 'problem'],
  ['SQL_ASCII', 'ok'],
])('doctor judges the encoding %s as %s', async (encoding, level) => {
  const [server, name] = [inject('postgresUrl'), uniqueName()]
  await rowsOf(server, `create database ${name} encoding '${encoding}' locale 'C' template template0`)
  onTestFinished(async () => void (await rowsOf(server, `drop database ${name} with (force)`)))
  const url = Object.assign(new URL(server), { pathname: name }).href
  await command(['migrate', '--store', url])
  const { code, findings } = await doctor(url)
  expect(findings).toContainEqual(expect.objectContaining({ check: 'encoding', level }))
  expect(code).toBe(level === 'ok' ? 0 : 1)
})
