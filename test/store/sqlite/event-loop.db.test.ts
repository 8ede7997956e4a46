/** SQLite's drivers are synchronous, so Holdfast decides when the rest of the process runs. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { sql as drizzleSql } from 'drizzle-orm'
import { drizzle } from 'drizzle-orm/better-sqlite3'
import { type Holdfast, silentLog } from 'holdfast'
import { holdfast as onDrizzle } from 'holdfast/drizzle'
import { holdfast as onSqlite } from 'holdfast/sqlite'
import { memoryBroker } from 'holdfast/testing'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { z } from 'zod'
import { tempFolder } from '#support/files'
import type { Foreign } from '#support/foreign'
import { freshHoldfast } from '#support/fresh-holdfast'
import { openSqlite, sqliteDrivers } from '#support/sqlite'
import { until } from '#support/wait'

const range = (length: number) => Array.from({ length }, (_, n) => n)
const block = (ms: number) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

/** Reads `count` in each turn of the event loop. The returned function returns the largest change between two turns. */
function watchTurns(count: () => number): () => number {
  let [last, largest] = [count(), 0]
  const look = (): void => {
    const now = count()
    largest = Math.max(largest, Math.abs(now - last))
    last = now
  }
  const repeat = (): void => {
    look()
    next = setImmediate(repeat)
  }
  let next = setImmediate(repeat)
  onTestFinished(() => clearImmediate(next))
  return () => {
    look()
    return largest
  }
}

describe('the event loop is not blocked', () => {
  it('during a cleanup', async () => {
    const rows = 10_000
    await using fresh = await freshHoldfast('sqlite', { once: { retentionMs: 1_000 } })
    const db: Foreign = openSqlite(fresh.url.slice('sqlite:'.length))
    onTestFinished(() => db.close())
    await fresh.hf.once({ scope: 'test', idempotencyKey: 'order' }, () => 'placed')
    const table = 'holdfast_idempotency_record'
    const columns = await fresh.query<{ name: string }>(`select name from pragma_table_info('${table}')`)
    const copy = columns.map(({ name }) =>
      name === 'id' ? 'id || i' : name.startsWith('expires') ? '1' : name,
    )
    db.exec(`with recursive n (i) as (select 1 union all select i + 1 from n where i < ${rows})
      insert into ${table} select ${copy} from n, (select * from ${table} limit 1)`)
    // Slow the deletes down, so that on any machine Holdfast has to yield to the event loop after each batch.
    db.exec(
      `create trigger slow after delete on ${table} when old.id like '%00' begin select length(hex(zeroblob(2000000))); end`,
    )
    const counting = db.prepare(`select count(*) as n from ${table}`)
    const left = () => Number(counting.all()[0].n)

    // The cleanup pauses between its batches. Without the sleep, counting would keep a core busy meanwhile.
    const largest = watchTurns(() => {
      block(10)
      return left()
    })
    await fresh.hf.worker([fresh.hf.job('idle', () => {})]).start()
    await until(() => left() <= 1)
    expect(largest()).toBeLessThanOrEqual(rows / 2)
  })

  type Loop = (hf: Holdfast<Foreign>, work: (tx: Foreign) => Promise<void>) => Promise<unknown>
  const LOOPS: Record<string, Loop> = {
    async 'writes in a row'(hf, work) {
      for (const _ of range(20)) await hf.transaction(work)
    },
    async 'reads in a row'(hf, work) {
      for (const _ of range(20)) await hf.transaction(work, { readOnly: true })
    },
    'concurrent writes': (hf, work) => Promise.all(range(20).map(() => hf.transaction(work))),
    async jobs(hf, work) {
      const job = hf.job('job', (_: number, { transaction }) => transaction('work', work))
      await hf.transaction((tx) => Promise.all(range(20).map((n) => job.start(tx, n))))
      await hf.worker([job]).drain()
    },
    async handlers(hf, work) {
      const topic = hf.topic('topic', { events: { n: z.number() }, key: String })
      await hf.transaction((tx) => Promise.all(range(20).map((n) => topic.publish(tx, 'n', n))))
      await hf.worker([topic.consumer('consumer', { n: work })]).drain()
    },
  }

  it.each(Object.keys(LOOPS))('for longer than 10 ms plus one transaction, during %s', async (name) => {
    await using fresh = await freshHoldfast('sqlite')
    let done = 0
    const largest = watchTurns(() => done)
    await LOOPS[name]?.(fresh.hf, async (tx) => {
      await tx.query('select 1')
      block(4)
      done += 1
    })
    expect(done).toBe(20)
    expect(largest()).toBeLessThanOrEqual(3)
  })
})

it('moves events in larger batches while transactions keep the process busy', async () => {
  const events = 300
  const broker = memoryBroker()
  const publish = vi.spyOn(broker, 'publish')
  await using fresh = await freshHoldfast('sqlite', { broker: () => broker })
  const topic = fresh.hf.topic('topic', { events: { n: z.number() }, key: () => 'one' })
  await fresh.hf.worker([]).start()

  for (const n of range(events))
    await fresh.hf.transaction(async (tx) => {
      await tx.query('select 1')
      await topic.publish(tx, 'n', n)
      block(8)
    })
  await until(() => publish.mock.calls.flatMap(([batch]) => batch).length === events)
  expect(publish.mock.calls.length).toBeLessThan(events / 3)
})

it('still batches job completions if few transactions fit into one event loop turn', async () => {
  await using fresh = await freshHoldfast('sqlite')
  await fresh.query('create table effect (completed integer)')
  const job = fresh.hf.job('job', (_: number, { transaction }) =>
    transaction('write', async (tx) => {
      await tx.execute('insert into effect select count(*) from holdfast_work where ended_at_ms is not null')
      block(2)
    }),
  )
  await fresh.hf.transaction((tx) => Promise.all(range(60).map((n) => job.start(tx, n))))
  await fresh.hf.worker([job]).drain()
  // Each job records how many jobs have completed, so the distinct values count the batches of completions.
  expect((await fresh.query('select distinct completed from effect')).length).toBeLessThanOrEqual(30)
})

it('can start jobs and run transactions while fake timers are active', async () => {
  await using fresh = await freshHoldfast('sqlite')
  const job = fresh.hf.job('job', () => {})
  vi.useFakeTimers()
  try {
    await Promise.all(range(300).map(() => job.start(fresh.hf, undefined)))
    const read = fresh.hf.transaction((tx) => tx.query('select id from holdfast_work'), { readOnly: true })
    expect(await read).toHaveLength(300)
  } finally {
    vi.useRealTimers()
  }
})

it('keeps relaying events after fake timers have set the time back', async () => {
  const broker = memoryBroker()
  const publish = vi.spyOn(broker, 'publish')
  await using fresh = await freshHoldfast('sqlite', { broker: () => broker })
  const topic = fresh.hf.topic('topic', { events: { n: z.number() }, key: () => 'one' })
  for (const stepMs of [-3_600_000, 3_600_000]) {
    const realNow = performance.now.bind(performance)
    await fresh.query('select 1')
    const now = vi.spyOn(performance, 'now').mockImplementation(() => realNow() + stepMs)
    await nextTurn()
    now.mockRestore()
  }
  await fresh.hf.worker([]).start()
  for (const n of [1, 2, 3]) {
    await topic.publish(fresh.hf, 'n', n)
    await until(() => publish.mock.calls.length === n)
  }
})

const LIBRARIES = {
  'holdfast/sqlite': (client: Foreign) => ({
    hf: onSqlite(client, { log: silentLog }) as Holdfast<Foreign>,
    root: client,
    run: (on: Foreign, text: string) => on.prepare(text).run(),
  }),
  Drizzle(client: Foreign) {
    const root = drizzle({ client })
    return {
      hf: onDrizzle(root, { log: silentLog }) as Holdfast<Foreign>,
      root,
      run: (on: Foreign, text: string) => on.run(drizzleSql.raw(text)),
    }
  },
}
const setups = sqliteDrivers.flatMap((driver) =>
  (['holdfast/sqlite', 'Drizzle'] as const)
    .filter((library) => library !== 'Drizzle' || driver !== 'node:sqlite')
    .map((library) => ({ library, driver })),
)

it.each(setups)(
  "never blocks the application's connection with $library on $driver",
  async ({ library, driver }) => {
    using folder = tempFolder('own')
    const client: Foreign = openSqlite(folder.file('app.db'), driver)
    const { hf, root, run } = LIBRARIES[library](client)
    await hf.migrate()
    client.exec('pragma busy_timeout = 0; create table effect (what text)')

    const refusals: unknown[] = []
    const writeOutside = (): void => {
      try {
        run(root, "insert into effect values ('outside')")
      } catch (error) {
        refusals.push(error)
      }
    }
    const topic = hf.topic('topic', { events: { n: z.number() }, key: String })
    const write = async (tx: Foreign): Promise<void> => {
      await run(tx, "insert into effect values ('inside')")
      await run(tx, 'update effect set what = what where 0')
    }
    const visit = hf.job('visit', async () => writeOutside())
    const invoice = hf.job('invoice', (_: undefined, { transaction }) => transaction('write', write))
    const saga = hf.saga('saga', async (s) => {
      await s.transaction('write', write)
      await s.step('visit', writeOutside)
    })
    const worker = hf.worker([visit, invoice, saga, topic.consumer('consumer', { n: write })])
    await worker.start()
    const request = async (n: number): Promise<void> => {
      await hf.once({ scope: 'test', idempotencyKey: `${n}` }, async (tx) => {
        await write(tx)
        await topic.publish(tx, 'n', n)
        for (const work of [visit, invoice, saga]) await work.start(tx, undefined)
      })
      // This code runs while the next request gets the write lock.
      for (const _ of range(20)) await Promise.resolve().then(writeOutside)
    }
    await Promise.all(range(10).map(request))
    await worker.drain()
    await hf.close()

    const counts = client.prepare('select what, count(*) as n from effect group by 1 order by 1').all()
    client.close()
    expect(refusals.length).toBe(0)
    expect(counts).toEqual([
      { what: 'inside', n: 40 },
      { what: 'outside', n: 220 },
    ])
  },
)
