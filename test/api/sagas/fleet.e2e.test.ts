/** Several workers on one database. Each has its own `hf` and connections, as a process has. */
import { type Holdfast, type HoldfastOptions, holdfast, type OwnTransaction, silentLog } from 'holdfast'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { LONG_TTL_MS } from '#support/leases'
import type { StoreKind } from '#support/stores'
import { until } from '#support/wait'

type Hf = Holdfast<OwnTransaction>

const range = (length: number): number[] => Array.from({ length }, (_, n) => n)

async function openFleet(kind: StoreKind) {
  const db = await freshHoldfast(kind)
  const members: Hf[] = []
  let finish!: () => void
  /** Long work lasts until the test ends, or calls `finish`. */
  const longWork = new Promise<void>((resolve) => {
    finish = resolve
  })
  onTestFinished(async () => {
    finish()
    await Promise.all(members.map((hf) => hf.close()))
    await db[Symbol.asyncDispose]()
  })
  function join(options: HoldfastOptions = {}): Hf {
    members.push(holdfast(db.url, { ...(kind === 'postgres' && { maxConnections: 3 }), ...options }))
    return members.at(-1) as Hf
  }
  /** The worker and the input of each job that has begun. Inputs below 0 are short jobs. */
  const begun: { worker: number; input: number }[] = []
  const jobOf = (hf: Hf, worker = -1, options: { concurrency?: number } = {}, name = 'encode') =>
    hf.saga(
      name,
      (s, input: number) =>
        s.step('run', async () => {
          begun.push({ worker, input })
          if (input >= 0) await longWork
        }),
      options,
    )
  async function addWorker(slots?: number, options?: { concurrency?: number }) {
    const hf = join()
    const job = jobOf(hf, members.length - 1, options)
    // All members share one event loop, and each commit on SQLite blocks it until the disk answers.
    const lease = kind === 'sqlite' && { ttlMs: LONG_TTL_MS }
    await hf.worker([job], { ...lease, concurrency: slots }).start()
    return { hf, job }
  }
  const producer = { hf: db.hf, job: jobOf(db.hf) }
  return {
    db,
    join,
    longWork,
    finish,
    begun,
    jobOf,
    addWorker,
    producer,
    addWorkers: (count: number, slots?: number) => Promise.all(range(count).map(() => addWorker(slots))),
    startAll: (inputs: readonly number[], { hf, job } = producer) =>
      hf.transaction(async (tx) => {
        for (const input of inputs) await job.start(tx, input)
      }),
    perWorker: () => members.map((_, n) => begun.filter(({ worker }) => worker === n).length),
    async count(where: string): Promise<number> {
      const table = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_work`
      return (await db.query(`select id from ${table} where ${where}`)).length
    },
  }
}

describe.each(['postgres', 'sqlite'] as const)('workers on %s', (kind) => {
  it('share the jobs that one of them has started, and count no crash', async () => {
    const fleet = await openFleet(kind)
    const [web] = await fleet.addWorkers(3)
    await fleet.startAll(range(304), web)
    await expect.poll(fleet.perWorker).toEqual([100, 100, 100])
    expect(await fleet.count('crashes > 0')).toBe(0)
  })

  it('share a backlog that existed before they started', async () => {
    const fleet = await openFleet(kind)
    await fleet.startAll(range(40), await fleet.addWorker(2))
    await until(() => fleet.begun.length === 2)
    await fleet.addWorkers(3, 2)
    await expect.poll(fleet.perWorker).toEqual([2, 2, 2, 2])
  })

  it('run all short jobs while one of them is busy', async () => {
    const fleet = await openFleet(kind)
    await fleet.addWorkers(2, 1)
    await fleet.startAll([0])
    await until(() => fleet.begun.length === 1)
    await fleet.startAll(range(20).map((n) => -1 - n))
    await expect.poll(() => fleet.perWorker().toSorted()).toEqual([1, 20])
  })

  it('all get a job, however many they are', async () => {
    const fleet = await openFleet(kind)
    await fleet.addWorkers(20, 1)
    await fleet.startAll(range(100))
    await expect.poll(fleet.perWorker).toEqual(range(20).map(() => 1))
  })

  it('share a backlog if each of them calls drain()', async () => {
    const fleet = await openFleet(kind)
    await fleet.startAll(range(9))
    const drains = range(3).map((n) => {
      const hf = fleet.join()
      return hf.worker([fleet.jobOf(hf, n)], { concurrency: 2 }).drain()
    })
    await expect.poll(fleet.perWorker).toEqual([2, 2, 2])
    fleet.finish()
    await Promise.all(drains)
    expect(fleet.begun.map(({ input }) => input).toSorted()).toEqual(range(9))
  })

  it.each([{}, { concurrency: 5 }])(
    'run the highest priorities first, within the limits %j',
    async (limits) => {
      const fleet = await openFleet(kind)
      await Promise.all(range(4).map(() => fleet.addWorker(2, limits)))
      await fleet.db.hf.transaction(async (tx) => {
        for (const priority of range(30)) await fleet.producer.job.start(tx, priority, { priority })
      })
      const highest = range(30).slice(-(limits.concurrency ?? 8))
      await expect.poll(() => fleet.begun.map(({ input }) => input).toSorted()).toEqual(highest)
      expect(await fleet.count('begun = 1')).toBe(highest.length)
    },
  )

  it('continue signalled sagas while a stopping worker finishes a long step', async () => {
    const fleet = await openFleet(kind)
    let [prepared, shipped] = [0, 0]
    async function deploy() {
      const hf = fleet.join()
      const order = hf.saga('order', async (s, n: number) => {
        await s.step('prepare', async () => {
          prepared++
          if (n === 20) await fleet.longWork
        })
        await s.receive('paid')
        await s.step('ship', () => void shipped++)
      })
      const worker = hf.worker([order])
      await worker.start()
      return { hf, order, worker }
    }
    const old = await deploy()
    for (const n of range(21)) await old.order.start(old.hf, n, { id: `order-${n}` })
    await until(() => prepared === 21)
    const next = await deploy()
    void old.worker.stop({ drainTimeoutMs: 600_000 })
    for (const n of range(20)) await next.order.get(`order-${n}`).signal('paid')
    await expect.poll(() => shipped).toBe(20)
    expect(prepared).toBe(21)
  })

  it.each(['retry', 'sleep', 'compensation'])(
    'respect their concurrency limit when sagas resume after a short wait: %s',
    async (wait) => {
      const fleet = await openFleet(kind)
      const hf = fleet.join()
      let [running, most] = [0, 0]
      async function work({ attempt }: { attempt: number }): Promise<void> {
        if (wait !== 'sleep' && attempt === 1) throw new Error('the storage is busy')
        most = Math.max(most, ++running)
        await fleet.longWork
        running--
      }
      const job = hf.saga('encode', async (s) => {
        if (wait === 'sleep') await s.sleep('pause', 200)
        if (wait !== 'compensation') return s.step('run', work)
        await s.step('reserve', () => {}, { compensate: work })
        throw new Error('sold out')
      })
      await fleet.startAll(range(10))
      await hf.worker([job], { concurrency: 1 }).start()
      await until(async () => most > 1 || (most === 1 && (await fleet.count('held_epoch is not null')) === 1))
      fleet.finish()
      await expect.poll(() => fleet.count('ended_at_ms is not null')).toBe(10)
      expect(most).toBe(1)
    },
  )

  it('leave a saga that used s.patched to the worker with the new code, after each old worker has replayed it once', async () => {
    const fleet = await openFleet(kind)
    const oldReplays: string[] = []
    async function deploy(version: string) {
      const hf = fleet.join()
      const order = hf.saga('order', async (s, n: number) => {
        if (version !== 'new') oldReplays.push(`${version} ${n}`)
        else if (s.patched('check')) await s.step('check', () => {})
        await s.step('prepare', () => {})
        await s.receive('paid')
      })
      const job = fleet.jobOf(hf)
      await hf.worker(version === 'new' ? [order, job] : [order], { concurrency: 1 }).start()
      return { hf, order }
    }
    const { hf, order } = await deploy('new')
    const orders = await Promise.all(range(10).map((n) => order.start(hf, n)))
    await expect.poll(() => fleet.count("waits_for = 'signal'")).toBe(10)
    await fleet.startAll([0])
    await until(() => fleet.begun.length === 1)
    await Promise.all([deploy('old a'), deploy('old b')])
    for (const one of orders) await one.signal('paid')
    await until(() => new Set(oldReplays).size === 20)
    await expect.poll(() => fleet.count("waits_for = 'code'")).toBe(10)
    expect(await fleet.count(`poll_at_ms <= ${Date.now() + 100}`)).toBe(10)
    fleet.finish()
    await Promise.all(orders.map((one) => one.result()))
    expect(oldReplays).toHaveLength(20)
  })
})

it.each(['another process', 'a worker', 'a worker, one by one'])(
  'spreads 24 jobs from %s over at least 6 of 8 idle workers',
  async (source) => {
    const fleet = await openFleet('postgres')
    const [first] = await fleet.addWorkers(8)
    // Workers that have just started are still opening their connections.
    await until(async () => {
      await fleet.startAll(range(8).map(() => -1))
      return fleet.perWorker().every((count) => count > 1)
    })
    await expect.poll(() => fleet.count('ended_at_ms is null')).toBe(0)
    fleet.begun.length = 0
    if (source.endsWith('one by one')) for (const n of range(24)) await fleet.startAll([n], first)
    else await fleet.startAll(range(24), source === 'a worker' ? first : undefined)
    await until(() => fleet.begun.length === 24)
    expect(fleet.perWorker().filter((count) => count > 0).length).toBeGreaterThanOrEqual(6)
  },
)

/** The polls of the runner, of the queue, and of the drain for due work. */
const POLL = /\bwith fleet |queue_step|'0' end\)* as found$/

/** Counts equal polls once, because their number depends on the machine's speed. Polls for different kinds are not equal. */
function countStatements(calls: readonly (readonly unknown[])[]): number {
  const identities = calls.map(([statement], i) => {
    const { text = '', values } = statement as Partial<pg.QueryConfig>
    return POLL.test(text) ? `${text} ${values}` : i
  })
  return new Set(identities).size
}

it('needs few statements to start or drain a worker with 60 kinds', async () => {
  const fleet = await openFleet('postgres')
  const hf = fleet.join()
  const jobs = range(60).map((n) => fleet.jobOf(hf, 0, {}, `job-${n}`))
  using query = vi.spyOn(pg.Client.prototype, 'query')
  const worker = hf.worker(jobs)
  await worker.start()
  expect(countStatements(query.mock.calls)).toBeLessThanOrEqual(60)
  await worker.stop()
  await jobs[7]?.start(hf, -1)
  query.mockClear()
  await hf.worker(jobs).drain()
  expect(countStatements(query.mock.calls)).toBeLessThanOrEqual(80)
  expect(fleet.begun).toHaveLength(1)
})

it('reports that a blocked event loop has made the lease expire, and names the remedy', async () => {
  const fleet = await openFleet('postgres')
  const warn = vi.fn()
  const hf = fleet.join({ log: { ...silentLog, warn } })
  const block = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_500)
  const job = hf.saga('compute', (s) => s.step('run', block))
  await hf.worker([job], { ttlMs: 2_000 }).start()
  await job.run(undefined)
  expect(warn).toHaveBeenCalledWith(
    expect.stringMatching(/event loop was blocked.*worker thread.*ttlMs/),
    expect.objectContaining({ blockedMs: expect.toSatisfy((ms: number) => ms >= 2_500) }),
  )
})
