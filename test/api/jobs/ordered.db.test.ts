/** Webhooks must reach each endpoint in order. An input such as `a:2` is the second webhook of the endpoint `a`. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { type JobOptions, type OwnTransaction, silentLog, sql } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { advance } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, type StoreKind, storeKinds } from '#support/stores'
import { until } from '#support/wait'
import { holdfast } from '../../cli/run.ts'

const HOUR = 3_600_000
const HOURLY = { initialDelayMs: HOUR, maxDelayMs: HOUR }
const ONCE = { retry: { maxAttempts: 1 } }
const OPERATOR = { actor: 'operator' }
const key = (hook: string) => hook.replace(/:.*/, '')
const hooks = (endpoint: string, length: number) => Array.from({ length }, (_, n) => `${endpoint}:${n}`)
const items = (inputs: readonly string[]) => inputs.map((input) => ({ input }))
const named = (inputs: readonly string[]) => inputs.map((input) => ({ input, id: input }))

async function open(
  kind: StoreKind,
  options: JobOptions<string> = {},
  work = (_: string): unknown => undefined,
) {
  const fresh = await freshHoldfast(kind, { log: silentLog })
  const sent: string[] = []
  const broken = new Set<string>()
  async function send(hook: string): Promise<void> {
    await work(hook)
    if (broken.has(hook)) throw new Error('503')
    sent.push(hook)
  }
  const job = fresh.hf.job('webhook', send, { key, ordered: true, ...options })
  const admin = createAdmin(fresh.hf)
  const act = (action: 'work.retry' | 'work.purge', id: string, more = {}) =>
    admin.run({ action, filter: { ids: [id] }, ...more }, OPERATOR)
  const to = (endpoint: string) => sent.filter((hook) => key(hook) === endpoint)
  return { ...fresh, job, worker: fresh.hf.worker([job]), admin, act, send, sent, to, broken }
}

function request(tx: OwnTransaction, { url }: { url: string }, hook: string, priority: number | null = null) {
  const table = sql.raw(
    url.startsWith('postgres') ? 'holdfast.holdfast_work_request' : 'holdfast_work_request',
  )
  return tx.execute(sql`
    insert into ${table} (request_id, name, id, input, priority)
    values (${randomUUID()}, 'webhook', ${hook}, ${JSON.stringify(hook)}, ${priority})`)
}

describe.each(inThisRun(storeKinds))('ordered jobs on %s', (kind) => {
  it('holds a key while its first job waits for a retry, and says so', async () => {
    await using shop = await open(kind, { retry: HOURLY })
    shop.broken.add('a:0')
    for (const hook of [...hooks('a', 3), ...hooks('b', 3)]) await shop.job.start(shop.hf, hook, { id: hook })
    await shop.worker.drain()
    expect(shop.sent).toEqual(hooks('b', 3))
    expect(await shop.admin.workItem('a:2')).toMatchObject({ state: 'queued', behindId: 'a:0' })
    const { out } = await holdfast(['jobs', 'show', 'a:2', '--store', shop.url])
    expect(out).toContain('waiting for the job "a:0"')
    shop.broken.clear()
    await advance(shop.worker, 2 * HOUR)
    expect(shop.to('a')).toEqual(hooks('a', 3))
  })

  it('serves a healthy endpoint while twelve others hang', async () => {
    const hanging = Promise.withResolvers<void>()
    const wait = (hook: string) => key(hook) !== 'healthy' && hanging.promise
    await using shop = await open(kind, { concurrencyPerWorker: 50 }, wait)
    const dead = Array.from({ length: 12 }, (_, n) => hooks(`dead ${n}`, 5)).flat()
    await shop.job.startMany(shop.hf, items([...dead, ...hooks('healthy', 5)]))
    await shop.worker.start()
    await until(() => shop.sent.length === 5).finally(hanging.resolve)
    expect(shop.sent.slice(0, 5)).toEqual(hooks('healthy', 5))
  })

  it('keeps each key in order with three workers, while jobs keep starting and failing', async () => {
    const running = new Set<string>()
    const failed = new Set<string>()
    const overlaps: string[] = []
    await using shop = await open(kind, {}, async (hook) => {
      if (running.has(key(hook))) overlaps.push(hook)
      running.add(key(hook))
      await sleep(1)
      running.delete(key(hook))
      if (hook.endsWith('7') && !failed.has(hook) && failed.add(hook)) throw new Error('503')
    })
    for (let n = 0; n < 3; n++) await shop.hf.worker([shop.job]).start()
    const endpoints = [...'abcdefghijklmnop']
    await Promise.all(
      endpoints.map(async (endpoint) => {
        for (const hook of hooks(endpoint, 25)) await shop.job.start(shop.hf, hook)
      }),
    )
    await until(() => shop.sent.length >= 400)
    expect(overlaps).toEqual([])
    for (const endpoint of endpoints) expect(shop.to(endpoint)).toEqual(hooks(endpoint, 25))
  })

  it('lets the keys alternate if there are more of them than slots', async () => {
    await using shop = await open(kind, { concurrencyPerWorker: 2 })
    await shop.job.startMany(shop.hf, items([...'abcdef'].flatMap((endpoint) => hooks(endpoint, 20))))
    await shop.worker.drain()
    expect(new Set(shop.sent.slice(0, 30).map(key)).size).toBe(6)
    expect(shop.sent).toHaveLength(120)
  })

  it('keeps the order of startMany if some ids exist, or were cancelled', async () => {
    await using shop = await open(kind)
    const all = hooks('a', 12).reverse()
    await shop.job.start(shop.hf, 'a:11', { id: 'a:11' })
    await shop.worker.drain()
    await (await shop.job.start(shop.hf, 'a:5', { id: 'a:5' })).cancel()
    await shop.job.startMany(shop.hf, named(all))
    await shop.worker.drain()
    expect(shop.sent).toEqual(all)
  })

  it('keeps the order of the calls in one transaction', async () => {
    await using shop = await open(kind)
    await shop.hf.transaction(async (tx) => {
      await shop.job.start(tx, 'a:0')
      await shop.job.startMany(tx, items(['a:1', 'b:0', 'a:2']))
      await shop.job.startMany(tx, named(['a:3', 'a:4']))
      await shop.job.start(tx, 'a:5')
    })
    await shop.worker.drain()
    expect(shop.to('a')).toEqual(hooks('a', 6))
  })

  it('orders the starts of SQL among the others, and fails one with a priority', async () => {
    await using shop = await open(kind)
    await shop.hf.transaction(async (tx) => {
      for (const hook of hooks('a', 120)) await request(tx, shop, hook)
      await request(tx, shop, 'a:urgent', 5)
    })
    await sleep(2) // SQLite's clock has only milliseconds
    await shop.job.start(shop.hf, 'a:120')
    await shop.worker.drain()
    expect(shop.sent).toEqual(hooks('a', 121))
    await expect(shop.job.get('a:urgent').result()).rejects.toThrow('takes no priority')
  })

  it('orders child jobs and the runs of a schedule', async () => {
    await using shop = await open(kind, { retry: { initialDelayMs: 9 * HOUR, maxDelayMs: 9 * HOUR } })
    const notify = shop.hf.saga('notify', (s) =>
      Promise.all(hooks('a', 4).map((hook) => s.child(hook.slice(2), shop.job, hook))),
    )
    const worker = shop.hf.worker([shop.job, notify])
    shop.broken.add('a:0')
    const parent = await notify.start(shop.hf, undefined)
    await shop.job.schedule(shop.hf, 'a:ping', { id: 'a', cron: '@hourly' })
    await advance(worker, HOUR)
    await shop.job.unschedule(shop.hf, 'a')
    expect(shop.sent).toEqual([])
    shop.broken.clear()
    await advance(worker, 10 * HOUR)
    expect(shop.sent).toEqual([...hooks('a', 4), 'a:ping'])
    expect(await parent.state()).toBe('completed')
  })

  it.each(['a:0', 'a:1', 'a:2'])('continues after %s is cancelled', async (cancelled) => {
    await using shop = await open(kind, { retry: HOURLY })
    shop.broken.add('a:0')
    await shop.job.startMany(shop.hf, named(hooks('a', 3)))
    await shop.worker.drain()
    await shop.job.get(cancelled).cancel()
    await shop.worker.drain()
    expect(shop.sent).toEqual(cancelled === 'a:0' ? ['a:1', 'a:2'] : [])
    shop.broken.clear()
    await advance(shop.worker, 2 * HOUR)
    expect(shop.sent).toEqual(hooks('a', 3).filter((hook) => hook !== cancelled))
  })

  it('waits for the function of a cancelled job that ignores its signal', async () => {
    const [begun, slow] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    await using shop = await open(kind, {}, async (hook) => {
      begun.resolve()
      if (hook === 'a:0') await slow.promise
    })
    await shop.job.startMany(shop.hf, named(hooks('a', 2)))
    await shop.hf.worker([shop.job], { abandonTimeoutMs: 0 }).start()
    await begun.promise
    await shop.job.get('a:0').cancel()
    await until(async () => (await shop.job.get('a:0').state()) === 'cancelled')
    await shop.job.run('b:0')
    expect(shop.sent).toEqual(['b:0'])
    slow.resolve()
    await shop.job.get('a:1').result()
    expect(shop.to('a')).toEqual(hooks('a', 2))
  })

  it.each(['a purge', 'its retention', 'the reuse of its id', 'the previous release'])(
    'continues if the first job is cancelled, and deleted by %s before a worker has seen that',
    async (cause) => {
      await using shop = await open(kind, { retentionMs: HOUR })
      await shop.worker.drain() // later drains start no runner unless they see work
      const [first] = await shop.job.startMany(shop.hf, items(hooks('a', 3)))
      const id = first?.id as string
      await first?.cancel()
      if (cause === 'a purge') await shop.act('work.purge', id)
      else if (cause === 'its retention') await advance(shop.hf.worker([]), 2 * HOUR)
      else if (cause === 'the reuse of its id')
        await shop.hf.job('other', () => {}).start(shop.hf, undefined, { id })
      else {
        const table = sql.raw(kind === 'postgres' ? 'holdfast.holdfast_work' : 'holdfast_work')
        await shop.query(sql`delete from ${table} where id = ${id}`)
        await shop.worker.start()
      }
      expect((await shop.admin.workItem(id))?.name).not.toBe('webhook')
      await (cause === 'the previous release' ? until(() => shop.sent.length === 2) : shop.worker.drain())
      expect(shop.sent).toEqual(['a:1', 'a:2'])
    },
  )

  it('releases the key of a failed job, whose retry is a risk and waits for the current job', async () => {
    await using shop = await open(kind, { retry: HOURLY }, (hook) => {
      if (hook === 'a:0' && shop.sent.length === 0) throw Object.assign(new Error('410'), { final: true })
    })
    shop.broken.add('a:2')
    await shop.job.startMany(shop.hf, named(hooks('a', 4)))
    await shop.worker.drain()
    expect((await shop.act('work.retry', 'a:0')).skipped[0]?.reason).toContain('newer start')
    await shop.act('work.retry', 'a:0', { acceptRisk: true })
    await shop.worker.drain()
    expect(shop.sent).toEqual(['a:1'])
    shop.broken.clear()
    await advance(shop.worker, 2 * HOUR)
    expect(shop.sent).toEqual(['a:1', 'a:2', 'a:0', 'a:3'])
  })

  it.each(['startMany', 'one transaction', 'a saga'])(
    'retries the failed jobs of %s in their order, while a worker runs',
    async (route) => {
      await using shop = await open(kind, ONCE)
      const all = hooks('a', 10).reverse()
      for (const hook of all) shop.broken.add(hook)
      const notify = shop.hf.saga('notify', async (s) => {
        await Promise.allSettled(all.map((hook) => s.child(hook.slice(2), shop.job, hook)))
      })
      if (route === 'a saga') await notify.start(shop.hf, undefined)
      else if (route === 'startMany') await shop.job.startMany(shop.hf, named(all))
      else
        await shop.hf.transaction(async (tx) => {
          await Promise.all(all.map((hook) => shop.job.start(tx, hook, { id: hook })))
        })
      await shop.hf.worker([shop.job, notify]).drain()
      shop.broken.clear()
      await shop.worker.start()
      const report = await shop.admin.run({ action: 'work.retry', filter: { name: 'webhook' } }, OPERATOR)
      expect(report.skipped).toEqual([])
      expect(report.ids.map((id) => id.at(-1))).toEqual(all.map((hook) => hook.at(-1)))
      await until(() => shop.sent.length === 10)
      expect(shop.sent).toEqual(all)
    },
  )

  it('treats a retry as a risk once a newer job may have expired', async () => {
    await using shop = await open(kind, ONCE)
    shop.broken.add('a:0')
    await shop.job.start(shop.hf, 'a:0', { id: 'a:0' })
    const newer = await shop.job.start(shop.hf, 'a:1')
    await shop.worker.drain()
    await advance(shop.worker, 72 * HOUR)
    await shop.worker.start()
    await until(async () => (await shop.admin.workItem(newer.id)) === null)
    expect((await shop.act('work.retry', 'a:0')).skipped).toMatchObject([{ isRisk: true }])
  })

  it('sees no risk in a job that has waited in line for days, and has just failed', async () => {
    await using shop = await open(kind, ONCE)
    shop.broken.add('a:0')
    await shop.job.start(shop.hf, 'a:0', { id: 'a:0' })
    await advance(shop.hf.worker([]), 72 * HOUR)
    await shop.worker.drain()
    expect((await shop.act('work.retry', 'a:0')).ids).toEqual(['a:0'])
  })

  it.each([false, true])('checks the risk of a child when its saga is retried (s.id: %s)', async (draws) => {
    await using shop = await open(kind, ONCE)
    const notify = shop.hf.saga('notify', async (s, hook: string) => {
      if (draws) s.id()
      await s.child('send', shop.job, hook)
    })
    const worker = shop.hf.worker([shop.job, notify])
    shop.broken.add('a:0').add('b:0')
    for (const hook of ['a:0', 'a:1', 'b:0']) {
      await notify.start(shop.hf, hook, { id: hook })
      await worker.drain()
    }
    shop.broken.clear()
    const [refused] = (await shop.act('work.retry', 'a:0')).skipped
    expect(refused).toMatchObject({ isRisk: true, reason: expect.stringContaining('"a:0/send"') })
    expect((await shop.act('work.retry', 'b:0')).ids).toEqual(['b:0'])
    await worker.drain()
    await shop.act('work.retry', 'a:0', { acceptRisk: true })
    await worker.drain()
    expect(shop.sent).toEqual(['a:1', 'b:0', 'a:0'])
  })

  it('fails a job that awaits a later job of its key, but not one that awaits another key', async () => {
    await using shop = await open(kind, { timeoutMs: 3_000, ...ONCE }, (hook): unknown => {
      const next = { 'a:0': 'a:1', 'b:0': 'c:0' }[hook]
      return next && shop.job.run(next, { id: next })
    })
    await shop.worker.start()
    await expect(shop.job.run('a:0')).rejects.toThrow('waits behind the job that awaits it')
    await shop.job.get('a:1').result()
    await shop.job.run('b:0')
    expect(shop.sent).toEqual(['a:1', 'c:0', 'b:0'])
  })

  it('says when the first job is retried, even if no worker runs', async () => {
    await using shop = await open(kind, { retry: HOURLY })
    shop.broken.add('a:0')
    await shop.job.startMany(shop.hf, named(hooks('a', 2)))
    await shop.worker.drain()
    expect((await shop.admin.workItem('a:0'))?.why).toMatch(
      /503; it is waiting until .*Z, and then for a worker/,
    )
  })

  it('names the command that frees the key of a stuck job', async () => {
    await using shop = await open(
      kind,
      {},
      (hook): unknown => hook === 'a:0' && shop.job.start(shop.hf, 'b:0'),
    )
    await shop.job.startMany(shop.hf, named(hooks('a', 2)))
    await shop.worker.drain()
    const { err } = await holdfast(['jobs', 'cancel', 'a:0', '--store', shop.url])
    expect(err).toContain('holdfast jobs abandon')
    await holdfast(['jobs', 'abandon', 'a:0', '--store', shop.url])
    await shop.worker.drain()
    expect(shop.sent).toEqual(['a:1'])
  })

  it('fails a rejected start from SQL again if it is retried', async () => {
    await using shop = await open(kind)
    await shop.hf.transaction((tx) => request(tx, shop, 'a:urgent', 5))
    await shop.worker.drain()
    expect((await shop.act('work.retry', 'a:urgent')).ids).toEqual(['a:urgent'])
    await shop.worker.drain()
    expect(await shop.job.get('a:urgent').state()).toBe('failed')
    await expect(shop.job.get('a:urgent').result()).rejects.toThrow('takes no priority')
  })

  it('orders the jobs that are pending when a deploy adds the option, and when one removes it', async () => {
    await using shop = await open(kind, { retry: HOURLY })
    const plain = shop.hf.job('webhook', shop.send, { key, retry: HOURLY })
    shop.broken.add('a:0')
    await plain.start(shop.hf, 'a:0')
    await shop.hf.worker([plain]).drain()
    await plain.startMany(shop.hf, items(['a:1', 'a:2']))
    await shop.job.startMany(shop.hf, items(['a:3', 'a:4']))
    await shop.worker.drain()
    expect(shop.sent).toEqual([])
    shop.broken.clear()
    await advance(shop.hf.worker([plain]), 2 * HOUR)
    expect(shop.sent).toEqual(hooks('a', 5))
  })

  it.each([{ concurrency: 2 }, { rate: { limit: 100, perMs: HOUR } }])(
    'keeps the order with %o',
    async (limit) => {
      await using shop = await open(kind, limit)
      await shop.job.startMany(shop.hf, items([...'abc'].flatMap((endpoint) => hooks(endpoint, 8))))
      await shop.worker.drain()
      for (const endpoint of 'abc') expect(shop.to(endpoint)).toEqual(hooks(endpoint, 8))
    },
  )

  it('rejects what contradicts the order', async () => {
    await using shop = await open(kind)
    const { hf, job } = shop
    const define = (options: JobOptions<string>) => () =>
      hf.job('other', () => {}, { ordered: true, ...options })
    expect(define({})).toThrow('ordered needs a key')
    expect(define({ key, concurrencyPerKey: 2 })).toThrow('ordered and concurrencyPerKey')
    expect(define({ key, debounce: { periodMs: 5 } })).toThrow('ordered and debounce')
    expect(() => hf.saga('saga', async () => {}, { key, ordered: true } as never)).toThrow('ordered')
    await expect(job.start(hf, ':0')).rejects.toThrow('the key of an ordered job')
    await expect(job.start(hf, 'a:0', { priority: 1 })).rejects.toThrow('takes no priority')
    await expect(job.startMany(hf, [{ input: 'a:0', delayMs: 5 }])).rejects.toThrow('takes no delayMs')
    expect((await shop.admin.work())?.items).toEqual([])
  })
})

describe('ordered jobs on PostgreSQL', () => {
  it.each(['start', 'startMany', 'SQL'])('places a %s at its commit, behind a later one', async (route) => {
    await using shop = await open('postgres')
    await shop.worker.drain()
    const [started, overtaken] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const slow = shop.hf.transaction(async (tx) => {
      if (route === 'startMany') await shop.job.startMany(tx, items(['a:1', 'a:2']))
      else
        for (const hook of ['a:1', 'a:2'])
          await (route === 'SQL' ? request(tx, shop, hook) : shop.job.start(tx, hook))
      started.resolve()
      await overtaken.promise
    })
    await started.promise
    await shop.job.start(shop.hf, 'a:0')
    overtaken.resolve()
    await slow
    await shop.job.start(shop.hf, 'a:3')
    await shop.worker.drain()
    expect(shop.sent).toEqual(hooks('a', 4))
  })

  it('runs a start from SQL before a later one from TypeScript, while a worker runs', async () => {
    await using shop = await open('postgres')
    await shop.worker.start()
    const endpoints = Array.from({ length: 80 }, (_, n) => `endpoint ${n}`)
    for (const endpoint of endpoints) {
      await shop.hf.transaction((tx) => request(tx, shop, `${endpoint}:0`))
      await shop.hf.transaction((tx) => shop.job.start(tx, `${endpoint}:1`))
      await until(() => shop.to(endpoint).length === 2, { intervalMs: 1 })
    }
    expect(shop.sent).toEqual(endpoints.flatMap((endpoint) => hooks(endpoint, 2)))
  })

  it('runs a job whose transaction was open while the jobs of its key ended', async () => {
    await using shop = await open('postgres')
    await shop.job.startMany(shop.hf, items(hooks('a', 2)))
    const [started, drained] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const slow = shop.hf.transaction(async (tx) => {
      await shop.job.start(tx, 'a:2')
      started.resolve()
      await drained.promise
    })
    await started.promise
    await shop.worker.drain().finally(drained.resolve)
    await slow
    await shop.worker.drain()
    expect(shop.sent).toEqual(hooks('a', 3))
  })

  it('claims the next job of a busy key in the commit that completes the previous one', async () => {
    await using shop = await open('postgres')
    await shop.query(`create table written (xid bigint);
      create function record_write() returns trigger language plpgsql
        as 'begin insert into public.written values (txid_current()); return null; end';
      create trigger record_write after update on holdfast.holdfast_work for each row execute function record_write()`)
    await shop.job.startMany(shop.hf, items(hooks('a', 100)))
    await shop.worker.drain()
    expect(shop.sent).toEqual(hooks('a', 100))
    const [counts] = await shop.query<{ writes: number; commits: number }>(
      'select count(*)::integer as writes, count(distinct xid)::integer as commits from written',
    )
    expect(counts?.commits).toBeLessThan(110)
    expect(counts?.writes).toBeLessThan(210)
  })

  it('leaves no successor held if a worker stops in the middle of a backlog', async () => {
    await using shop = await open('postgres')
    await shop.job.startMany(shop.hf, items([...'abcde'].flatMap((endpoint) => hooks(endpoint, 200))))
    const held = 'select id from holdfast.holdfast_work where held_epoch is not null or crashes > 0'
    for (let stops = 0; stops < 8; stops++) {
      const count = Math.min(1_000, shop.sent.length + 20)
      await shop.worker.start()
      await until(() => shop.sent.length >= count, { intervalMs: 1 })
      await shop.worker.stop()
      expect(await shop.query(held)).toEqual([])
    }
    await shop.worker.drain()
    for (const endpoint of 'abcde') expect(shop.to(endpoint)).toEqual(hooks(endpoint, 200))
  })

  it('leaves no waiting job where a claim would read it', async () => {
    await using shop = await open('postgres', { retry: HOURLY })
    shop.broken.add('a:0')
    await shop.job.startMany(shop.hf, items([...hooks('a', 5_000), ...hooks('b', 5)]))
    await shop.worker.drain()
    expect(shop.sent).toEqual(hooks('b', 5))
    const visible = 'select input from holdfast.holdfast_work where poll_at_ms is not null or is_unseen = 1'
    expect(await shop.query(visible)).toHaveLength(1)
  })
})
