/** The requests of the web process for each capability, and the rows that they must leave. */
import { fence, lockRows, mergeVersioned, readVersioned, updateVersioned } from 'holdfast/lock'
import { pnCounter } from 'holdfast/replica'
import * as v from 'valibot'
import { expect } from 'vitest'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { range } from '../../shards/client.ts'
import { effectsOf, run } from '../../shards/shop.ts'
import type { Application, Item, Table } from './application.ts'

export interface Row {
  readonly id: number
  readonly what: string
  readonly updates: number
}

export interface Scene {
  readonly stores: Application['stores']
  /** The name of the capability's table. */
  readonly table: string
  /** Reads a capability's table on every server, with plain SQL. */
  rowsOf(own: Table): Promise<Row[]>
  /** Kills a worker process. */
  kill(pid: number): Promise<void>
}

interface Capability {
  /** Its row in the table of the scaling page. */
  readonly title: string
  /** Throws a HoldfastError if the topology refuses the capability. */
  use(scene: Scene): Promise<unknown>
  /** Throws unless these rows are all of its effects, each once. */
  check(rows: readonly Row[]): void
}

const CUSTOMERS = 8
/** Longer than an event without a delay usually waits here, and shorter than the other capabilities take. */
const REMINDER_MS = 5_000
/** Item `id` belongs to the customer `id % CUSTOMERS`. */
const itemsUpTo = (count: number): Item[] => range(0, count).map((id) => ({ id, customer: id % CUSTOMERS }))
const [FEW, MANY, BACKLOG] = [itemsUpTo(CUSTOMERS), itemsUpTo(3 * CUSTOMERS), itemsUpTo(20 * CUSTOMERS)]
const idsOf = (items: readonly { id: number }[]) => items.map(({ id }) => id).sort((a, b) => a - b)
const positionOf = ({ id }: Item) => Math.floor(id / CUSTOMERS)
const twice = <T>(call: () => Promise<T>) => [call(), call()]
const Counted = v.looseObject({ updates: v.number() })

type Store = Awaited<ReturnType<Scene['stores']['of']>>

/** Calls `act` for all items concurrently, each in the store of its customer. Lets all calls end before it throws. */
async function forEach(
  { stores }: Scene,
  items: Item[],
  act: (store: Store, item: Item) => Promise<unknown>,
) {
  const calls = items.map(async (item) => act(await stores.of(item.customer), item))
  await Promise.allSettled(calls)
  await Promise.all(calls)
}

/** Like `forEach`, but keeps the order of each customer's items. */
function inOrder(scene: Scene, items: Item[], act: (store: Store, item: Item) => Promise<unknown>) {
  return forEach(scene, FEW, async (store, { customer }) => {
    for (const item of items) if (item.customer === customer) await act(store, item)
  })
}

/** Each expected row is `id what updates`. */
const exactly = (expected: string[]) => (rows: readonly Row[]) =>
  expect(rows.map(({ id, what, updates }) => `${id} ${what} ${updates}`).sort()).toEqual(expected.toSorted())

function expectDistinct(values: readonly unknown[]): void {
  expect(values.filter((value, i) => values.indexOf(value) !== i)).toEqual([])
}

function versioned(title: string, own: Table, options: Parameters<typeof updateVersioned>[5]): Capability {
  return {
    title,
    use: (scene) =>
      forEach(scene, FEW, async ({ hf, note }, item) => {
        const [{ table }, key] = [scene, { customer: item.customer }]
        await hf.transaction((tx) => note(tx, own, item, 'new'))
        const seen = await readVersioned(hf, table, key, options)
        expect(seen?.row).toMatchObject({ what: 'new' })
        const edits = twice(() =>
          updateVersioned(hf, table, key, seen?.version ?? '', { what: 'edited' }, options).then(
            () => 'saved',
            (error) => (error.code === 'VERSION_CONFLICT' ? 'conflict' : Promise.reject(error)),
          ),
        )
        expect((await Promise.all(edits)).sort()).toEqual(['conflict', 'saved'])
        const increment = ({ updates }: { updates: number }) => ({ updates: updates + 1 })
        const merging = { ...options, schema: Counted }
        await Promise.all([
          ...twice(() => mergeVersioned(hf, table, key, increment, merging)),
          hf.transaction((tx) => mergeVersioned(hf, tx, table, key, increment, merging)),
        ])
      }),
    check: exactly(FEW.map(({ id }) => `${id} edited 3`)),
  }
}

function twoPhase(title: string, own: 'log' | 'branch'): Capability {
  return {
    title,
    use: (scene) =>
      forEach(scene, FEW, async (store, item) => {
        const { both, pay, saga } = store[own]
        const requests = twice(() =>
          both.once({ scope: 'test', idempotencyKey: `${own} ${item.id}` }, pay(item)),
        )
        await Promise.allSettled(requests)
        await Promise.all(requests)
        await saga.start(store.hf, { ...item, id: item.id + CUSTOMERS })
      }),
    check: exactly(range(0, 2 * CUSTOMERS).flatMap((id) => [`${id} shop 0`, `${id} bank 0`])),
  }
}

export const CAPABILITIES: Readonly<Record<Table, Capability>> = {
  orders: {
    title: 'idempotency keys',
    use: (scene) => forEach(scene, MANY, ({ place }, order) => Promise.all(twice(() => place(order)))),
    check: exactly(effectsOf(idsOf(MANY))),
  },

  row_locks: {
    title: 'row locks',
    async use(scene) {
      const { table } = scene
      await forEach(scene, FEW, ({ hf, note }, item) =>
        hf.transaction((tx) => note(tx, 'row_locks', item, 'row')),
      )
      await forEach(scene, MANY, ({ hf }, { customer }) =>
        hf.transaction(async (tx) => {
          const [row] = await lockRows(hf, tx, table, { customer }, { schema: Counted })
          await run(tx, `update ${table} set updates = $1 where customer = $2`, [
            Number(row?.updates) + 1,
            customer,
          ])
        }),
      )
    },
    check: exactly(FEW.map(({ id }) => `${id} row 3`)),
  },

  counters: versioned('versions that are counters', 'counters', {}),
  timestamps: versioned('versions that are timestamps', 'timestamps', {
    column: 'updated_at',
    kind: 'timestamp',
  }),

  events: {
    title: 'ordered and delayed events',
    use: (scene) =>
      inOrder(scene, MANY, ({ hf, events }, item) => {
        // The delay may count from BEGIN, so read the clock before that.
        const dueAtMs = Date.now() + REMINDER_MS
        return hf.transaction(async (tx) => {
          await events.publish(tx, 'reminded', { ...item, dueAtMs }, { delayMs: REMINDER_MS })
          await events.publish(tx, 'changed', item)
        })
      }),
    check: exactly(
      MANY.flatMap((item) => [`${item.id} changed ${positionOf(item)}`, `${item.id} reminded 0`]),
    ),
  },

  jobs: {
    title: 'jobs with a limit per key',
    /** The jobs of a customer commit together, so only the limit keeps them from running together. */
    use: (scene) =>
      forEach(scene, FEW, ({ hf, sync }, { customer }) =>
        hf.transaction(async (tx) => {
          for (const item of MANY) if (item.customer === customer) await sync.start(tx, item)
        }),
      ),
    check(rows) {
      expect(idsOf(rows)).toEqual(idsOf(MANY))
      // Two jobs of a customer that overlapped would have counted the same number of earlier rows.
      expectDistinct(rows.map(({ id, updates }) => `${id % CUSTOMERS} ${updates}`))
    },
  },

  ordered: {
    title: 'ordered jobs',
    use: (scene) => inOrder(scene, MANY, ({ hf, notify }, item) => notify.start(hf, item)),
    check: exactly(MANY.map((item) => `${item.id} sent ${positionOf(item)}`)),
  },

  batches: {
    title: 'batch jobs',
    use: (scene) =>
      forEach(scene, FEW, ({ hf, index }, { customer }) =>
        index.startMany(
          hf,
          BACKLOG.flatMap((input) => (input.customer === customer ? { input } : [])),
        ),
      ),
    check: exactly(BACKLOG.map(({ id }) => `${id} indexed 0`)),
  },

  schedule: {
    title: 'schedules',
    use: async () => {},
    check(rows) {
      expect(rows.length).toBeGreaterThan(2)
      expectDistinct(idsOf(rows))
    },
  },

  sagas: {
    title: 'sagas with children, signals and cancellation',
    async use(scene) {
      await forEach(scene, MANY, ({ hf, delivery }, item) =>
        hf.transaction((tx) => delivery.start(tx, item, { id: `delivery ${item.id}` })),
      )
      // A saga that is waiting has left the worker's memory, so its next run depends on the stored journal.
      await until(async () => (await scene.rowsOf('sagas')).length >= 2 * MANY.length, { intervalMs: 200 })
      await forEach(scene, MANY, async ({ delivery }, item) => {
        const saga = delivery.get(`delivery ${item.id}`)
        await until(async () => (await saga.state()) === 'waiting', { intervalMs: 200 })
        await (positionOf(item) === 0 ? saga.signal('packed', true) : saga.cancel())
      })
    },
    check: exactly(
      MANY.flatMap((item) =>
        ['reserved', 'charged', ...(positionOf(item) === 0 ? ['shipped'] : ['refunded', 'released'])].map(
          (what) => `${item.id} ${what} 0`,
        ),
      ),
    ),
  },

  participant: {
    title: 'saga participants',
    use: (scene) =>
      forEach(scene, FEW, async ({ hf, gift }, { customer, id }) => {
        const to = { customer: customer + 1, id } // on shards, this customer is in another store
        await gift.run({ to, isWithdrawn: false })
        const other = { ...to, id: id + CUSTOMERS }
        const withdrawn = await gift.start(hf, { to: other, isWithdrawn: true })
        await until(async () => (await withdrawn.state()) === 'waiting', { intervalMs: 200 })
        await withdrawn.cancel()
      }),
    check: exactly(
      FEW.flatMap(({ id }) => [
        `${id} credited 0`,
        `${id + CUSTOMERS} credited 0`,
        `${id + CUSTOMERS} reversed 0`,
      ]),
    ),
  },

  locks: {
    title: 'locks with fencing tokens',
    async use(scene) {
      const { hf, locks, note } = await scene.stores.of(1)
      const former = await locks.acquire('report')
      await forEach(scene, FEW, async (other) =>
        expect(await other.locks.tryAcquire('report')).toBeUndefined(),
      )
      await former.release()
      await forEach(scene, FEW, ({ report }, item) => report.run(item))
      const late = hf.transaction(async (tx) => {
        await fence(hf, tx, former)
        await note(tx, 'locks', { customer: 1, id: -1 }, 'stale')
      })
      await expect(late).rejects.toMatchObject({ code: 'STALE_FENCE' })
    },
    check(rows) {
      expect(idsOf(rows)).toEqual(idsOf(FEW))
      expectDistinct(rows.map(({ what }) => what))
    },
  },

  election: {
    title: 'leader elections',
    /** The leader's process also runs the work of the other capabilities, which must therefore survive this. */
    async use({ rowsOf, kill }) {
      const leader = await until(async () => (await rowsOf('election'))[0], { intervalMs: 100 })
      await until(async () => (await rowsOf('sagas')).length > 0, { what: 'work in progress' })
      await kill(leader.id)
    },
    check(rows) {
      expect(new Set(idsOf(rows)).size, 'processes that have led').toBe(2)
      expect(new Set(rows.map(({ what }) => what.split(' ')[0])).size, 'stores with a leader').toBe(1)
      expectDistinct(rows.map(({ what }) => what))
    },
  },

  ids: {
    title: 'ids',
    use: (scene) =>
      forEach(scene, MANY, async ({ hf, ids, note, number }, item) => {
        if (positionOf(item) === 0) return number.start(hf, item)
        const id = await ids.next()
        await hf.transaction((tx) => note(tx, 'ids', item, String(id)))
      }),
    check(rows) {
      expect(idsOf(rows)).toEqual(idsOf(MANY))
      expectDistinct(rows.map(({ what }) => what))
    },
  },

  log: twoPhase('two-phase commit, as the database with the log', 'log'),
  branch: twoPhase('two-phase commit, as another participant', 'branch'),

  replicas: {
    title: 'replicas',
    async use(scene) {
      await forEach(scene, MANY, async ({ hf, replica }) => {
        const change = await hf.transaction((tx) =>
          replica.update(tx, 'likes', 'soup', (likes, writer) => pnCounter.add(likes, writer, 1)),
        )
        await replica.confirmed(change, { writtenBy: 2, timeoutMs: LONG_WAIT_MS })
      })
      await forEach(scene, FEW, async ({ hf, replica, note }, item) => {
        const likes = async () =>
          pnCounter.total((await replica.get('likes', 'soup')).value ?? pnCounter.empty)
        await until(async () => (await likes()) >= MANY.length, { intervalMs: 500 })
        const total = await likes()
        await hf.transaction((tx) => note(tx, 'replicas', item, String(total)))
      })
    },
    check: exactly(FEW.map(({ id }) => `${id} ${MANY.length} 0`)),
  },
}
