import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { holdfast } from 'holdfast'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { until } from '#support/wait'
import { holdfast as cli } from '../../cli/run.ts'

async function open() {
  const db = await freshHoldfast('postgres')
  const client = new pg.Client({ connectionString: db.url })
  await client.connect()
  onTestFinished(() => client.end().then(() => db[Symbol.asyncDispose]()))
  const start = async (args: string): Promise<string> =>
    (await client.query(`select holdfast.holdfast_start(${args}) as id`)).rows[0].id
  function otherProcess() {
    const hf = holdfast(db.url)
    onTestFinished(() => hf.close())
    return hf
  }
  return { ...db, client, start, otherProcess }
}

it('starts one saga for each committed row of a trigger, with three workers', async () => {
  const { client, otherProcess } = await open()
  const guide = readFileSync(new URL('../../../docs/more-jobs/start-from-sql.md', import.meta.url), 'utf8')
  await client.query(/```sql\n(.*?)```/s.exec(guide)?.[1] ?? '')
  const seen: number[] = []
  const workers = [otherProcess(), otherProcess(), otherProcess()].map((hf) =>
    hf.worker([hf.saga('index', (s, page: { id: number }) => s.step('index', () => seen.push(page.id)))]),
  )
  await Promise.all(workers.map((worker) => worker.start()))
  await client.query('begin; insert into page values (-1); rollback')
  await client.query('insert into page select generate_series(0, 249)')
  await until(() => seen.length >= 250)
  await workers[0]?.drain()
  expect(seen.sort((a, b) => a - b)).toEqual([...Array(250).keys()])
})

it('a saga that is started from SQL with an invalid input fails, and can be retried after a deploy fixes the schema', async () => {
  const { hf, url, start, otherProcess } = await open()
  const old = hf.saga('mail', async () => 'ran', { schema: z.object({ to: z.string() }) })
  const id = await start(`'mail', '{"to": 7}'`)
  const retry = async () =>
    expect(await cli(['sagas', 'retry', id, '--store', url])).toMatchObject({ code: 0 })
  for (const _ of ['the start', 'a retry with the same schema']) {
    await hf.worker([old]).drain()
    await expect(old.get(id).result()).rejects.toThrow(/\$\.to/)
    await retry()
  }
  const next = otherProcess()
  const schema = z.object({ to: z.coerce.string() })
  const mail = next.saga('mail', async (_, input) => input, {
    schema,
    key: ({ to }) => to,
    concurrencyPerKey: 1,
  })
  await next.worker([mail]).drain()
  expect(await mail.get(id).result()).toEqual({ to: '7' })
})

it('holdfast_start ignores a duplicate, and status reports a failure if an id is reused with a different input', async () => {
  const { hf, url, start } = await open()
  const seen: unknown[] = []
  const mail = hf.saga('mail', (s, to: number) => s.step('send', () => seen.push(to)))
  for (const input of [1, 1, 2]) await start(`'mail', '${input}', id => 'a'`)
  await start(`'mail', '3', delay_ms => 3600000`)
  await hf.worker([mail]).drain()
  expect(seen).toEqual([1])
  expect((await cli(['status', '--store', url, '--json'])).out).toContain('another name or input')
})

it('several holdfast_start calls for a debounced saga run it once, with the last input', async () => {
  const { hf, client } = await open()
  const seen: unknown[] = []
  const index = hf.saga('index', (s, n: number) => s.step('run', () => seen.push(n)), {
    debounce: { periodMs: 100 },
  })
  await client.query("select holdfast.holdfast_start('index', to_jsonb(n)) from generate_series(1, 9) as n")
  await hf.worker([index]).drain()
  expect(seen).toEqual([9])
})

it('a start from SQL whose id is locked by an open transaction does not block later starts', async () => {
  const { hf, start, otherProcess } = await open()
  const seen: unknown[] = []
  const define = (on: typeof hf) => on.saga('mail', (s, n: number) => s.step('send', () => seen.push(n)))
  const other = otherProcess()
  await other.worker([define(other)]).start()
  const holding = hf.transaction(
    async (tx) => {
      await define(hf).start(tx, 0, { id: 'held' })
      await start(`'mail', '1', id => 'held'`)
      await start(`'mail', '2'`)
      await until(() => tx.query('select 1').then(() => seen.length > 0))
      throw new Error('rolled back')
    },
    { timeoutMs: 120_000 },
  )
  await expect(holding).rejects.toThrow('rolled back')
  await expect.poll(() => seen).toEqual([2, 1])
})

it('holdfast_start rejects invalid options immediately, and status reports a start with an unknown name', async () => {
  const { url, start } = await open()
  await expect(start(`'mail', priority => 1001`)).rejects.toThrow('priority_is_0_to_1000')
  await expect(start(`'mail', timeout_ms => 5`)).rejects.toThrow('pass total_timeout_ms')
  await expect(start(`'mail', total_timeout_ms => 0`)).rejects.toThrow('total_timeout_is_1_ms_to_10_years')
  await expect(start(`'mail', id => ''`)).rejects.toThrow('id_has_1_to_380_characters')
  await start(`'mial'`)
  expect((await cli(['status', '--store', url])).out).toContain('1 requested start of "mial"')
  await until(async () => (await cli(['status', '--store', url, '--max-lag', '1ms'])).code === 1)
})

it('the erase command reports that it kept a start from SQL that no worker has processed yet', async () => {
  const { url, start } = await open()
  const id = await start(`'mail', '{"to": "ada"}'`)
  expect(await cli(['erase', '--work-id', id, '--store', url])).toMatchObject({
    code: 1,
    out: expect.stringContaining(`kept work ${id}`),
  })
  expect((await cli(['erase', '--work-key', 'ada', '--store', url])).out).toContain(
    'mail: requested starts have no key yet',
  )
})

it('erasing by key warns about rejected starts from SQL, which have no key, until they are erased by id', async () => {
  const { hf, url, start } = await open()
  const schema = z.object({ to: z.string(), text: z.string() })
  const mail = hf.saga('mail', async () => {}, { schema, key: ({ to }) => to })
  const id = await start(`'mail', '{"to": "ada"}'`)
  await hf.worker([mail]).drain()
  const erase = async (...args: string[]) => (await cli(['erase', ...args, '--store', url])).out
  expect(await erase('--work-key', 'ada')).toContain('mail: rejected starts have no key')
  expect(await erase('--work-id', id)).toContain(`erased work ${id}`)
  expect(await erase('--work-key', 'ada')).not.toContain('refused')
})

it('holdfast_start needs exactly the permissions that the guide grants', async () => {
  const guide = readFileSync(new URL('../../../docs/more-jobs/start-from-sql.md', import.meta.url), 'utf8')
  const grants = guide.match(/^grant .*$/gm) ?? []
  await using fresh = await freshHoldfast('postgres')
  const role = `importer_${randomUUID().slice(0, 8)}`
  // The transaction always rolls back, because roles belong to the whole server.
  const startWith = (granted: readonly string[]) =>
    fresh.hf
      .transaction(async (tx) => {
        await tx.execute(`create role ${role}`)
        await tx.execute('revoke execute on all functions in schema holdfast from public')
        for (const grant of granted) await tx.execute(grant.replace('importer', role))
        await tx.execute(`set local role ${role}`)
        await tx.query("select holdfast.holdfast_start('index', '{}')")
        throw new Error('started')
      })
      .catch((error) => error.message)

  expect(await startWith(grants)).toBe('started')
  for (const missing of grants)
    expect(await startWith(grants.filter((grant) => grant !== missing))).toContain('permission denied')
})
