/**
 * `npm test` covers the libraries in devDependencies. `npm run test:long -- --project libraries` covers all
 * supported ones.
 */
import { randomUUID } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { tempFolder } from '../../../../../../test/support/files.ts'
import { freshStore, storeKinds } from '../../../../../../test/support/stores.ts'
import { allTables } from '../../../../src/admin/tables/index.ts'
import {
  mergeVersioned,
  readVersioned,
  updateVersioned,
} from '../../../../src/concurrency/optimistic/index.ts'
import { silentLog } from '../../../../src/core/diagnostics/log.ts'
import { deferred } from '../../../../src/core/time/deferred.ts'
import { storeQueue } from '../../../../src/messaging/broker/store-queue/index.ts'
import { createInbox } from '../../../../src/messaging/inbox/index.ts'
import { addRelay } from '../../../../src/messaging/local-relays.ts'
import { createOutbox } from '../../../../src/messaging/outbox/index.ts'
import { fence } from '../../../../src/primitives/fence/index.ts'
import { once } from '../../../../src/primitives/idempotency/index.ts'
import { migrate } from '../../../../src/store/migrations/migration-runner.ts'
import type { Foreign } from '../../../../src/store/orm/watch.ts'
import { postgres } from '../../../../src/store/postgres/index.ts'
import { sqlite } from '../../../../src/store/sqlite/index.ts'
import type { Store } from '../../../../src/store/store.ts'
import { createParticipant } from '../../../../src/workflows/participant/index.ts'
import { saga } from '../../../../src/workflows/saga/index.ts'
import { type Library, libraries, loader } from './libraries.ts'

type Name = keyof typeof libraries
const versions = process.env.HOLDFAST_TEST_LIBRARIES?.split(',') ?? ['root']

function namesOf(version: string, kind: string): Name[] {
  if (version === 'root') return kind === 'sqlite' ? [] : ['pg', 'kysely', 'drizzle', 'typeorm', 'knex']
  return kind === 'sqlite'
    ? ['kysely', 'typeorm', 'knex', 'mikroOrm', 'prisma']
    : (Object.keys(libraries) as Name[])
}

const undo = new Error('undo')
const event = { topic: 'plain', key: 'k', payload: 1 } as const
const message = { id: 'm', topic: 'plain', key: null, payload: '1', headers: {}, publishedAtMs: 0 }
const token = (token: bigint) => ({ resource: 'r', token, holder: 'h' })
const trip = saga('trip', async () => {})

describe.each(versions.flatMap((version) => storeKinds.map((kind) => [version, kind] as const)))(
  '%s versions on %s',
  (version, kind) => {
    const load = loader(version)
    let store: Store
    let at: string
    let close: () => PromiseLike<void>
    /** Validation of the topic `slow` awaits this function. */
    let pause: () => Promise<unknown>
    const validate = (value: unknown) =>
      pause().then(() => (value === 'bad' ? { issues: [{ message: 'bad' }] } : { value }))
    const outbox = () =>
      createOutbox(store, {
        topics: {
          plain: {},
          slow: { order: 'commit', schema: { '~standard': { version: 1, vendor: 'test', validate } } },
        },
      })
    const slowly = (tx: Foreign, payload = 'good') =>
      outbox().publish(tx, { topic: 'slow', key: 'k', payload })
    const openSqlite = () => new (load(version === 'root' ? 'libsql' : 'better-sqlite3'))(at)
    const count = async (table: string) => (await store.read(`select 1 from ${table}`)).length
    const stored = async () => [await count('item'), await count('holdfast_outbox')]
    const TABLES = [
      'item',
      'holdfast_outbox',
      'holdfast_outbox_later',
      'holdfast_saga',
      'holdfast_fence',
      'holdfast_idempotency_record',
    ]

    beforeAll(async () => {
      if (kind === 'postgres') {
        const opened = await freshStore(kind)
        ;({ store, at } = opened)
        close = () => opened[Symbol.asyncDispose]()
      } else {
        const folder = tempFolder('libraries')
        at = folder.file('db')
        store = sqlite({ open: openSqlite, synchronous: 'normal' })
        close = () => store.close().then(() => folder.remove())
        await migrate(store, allTables)
      }
      await store.execute('create table item (id integer primary key, note text, version bigint default 1)')
    })
    afterAll(() => close())
    beforeEach(() =>
      store.transaction(async (tx) => {
        pause = nextTurn
        for (const table of TABLES) await tx.execute(`delete from ${table}`)
      }),
    )

    describe.each<Name | 'holdfast'>(['holdfast', ...namesOf(version, kind)])('%s', (name) => {
      let db: Library
      beforeAll(async () => {
        db = name === 'holdfast' ? own(store) : await libraries[name](load, at)
      })
      afterAll(() => db.close())
      const withItem = (work: (tx: Foreign) => unknown) =>
        db.transaction(async (tx) => {
          await db.insert(tx, 1)
          await work(tx)
        })

      it('does not commit a refused versioned update, even if the error is caught', async () => {
        await store.execute("insert into item (id, note) values (2, 'same'), (3, 'same')")
        const errors: unknown[] = []
        async function updateBoth(tx: Foreign): Promise<void> {
          try {
            await updateVersioned(tx, 'item', { note: 'same' }, 1n, { note: 'new' })
          } catch (error) {
            errors.push(error)
          }
        }
        const joined = (tx: Foreign) =>
          name === 'holdfast' ? updateBoth(tx) : store.join(tx, updateBoth).catch(() => {})
        for (const work of [updateBoth, joined]) await Promise.allSettled([db.transaction(work)])
        expect(errors).toMatchObject([{ code: 'CONFIG_INVALID' }, { code: 'CONFIG_INVALID' }])
        expect(await store.read('select distinct note from item')).toEqual([{ note: 'same' }])
      })

      it('rolls back and commits every function together with the rows of the application', async () => {
        async function everything(tx: Foreign): Promise<void> {
          await outbox().publish(tx, event)
          await outbox().publish(tx, { ...event, delayMs: 5 })
          const started = await trip.start(tx, undefined)
          expect(await started.signal('go', 1, { tx })).toBe(true)
          expect(await started.cancel({ tx })).toBe(true)
          await fence(tx, token(2n))
          await expect(fence(tx, token(1n))).rejects.toMatchObject({ code: 'STALE_FENCE' })
          expect(await updateVersioned(tx, 'item', { id: 1 }, 1n, { note: 'a' })).toBe(2n)
          await expect(updateVersioned(tx, 'item', { id: 1 }, 1n, { note: 'b' })).rejects.toMatchObject({
            code: 'VERSION_CONFLICT',
          })
          await mergeVersioned(tx, 'item', { id: 1 }, () => ({ note: 'c' }))
          expect(await readVersioned(tx, 'item', { id: 1 })).toMatchObject({
            version: 3n,
            row: { note: 'c' },
          })
          const handle = () => createInbox(store).handle(tx, message, () => db.nested(tx, slowly))
          expect([(await handle()).kind, (await handle()).kind]).toEqual(['handled', 'duplicate'])
          const step = { saga: 's', step: 'a', phase: 'do', epoch: 1n } as const
          for (const n of [1, 2]) {
            expect((await once(tx, { scope: 's', id: 'i' }, async () => n)).result).toBe(1)
            expect((await createParticipant(store).run(tx, step, async () => n)).kind).toBe(
              n === 1 ? 'done' : 'repeated',
            )
          }
        }
        await expect(withItem((tx) => everything(tx).then(() => Promise.reject(undo)))).rejects.toBe(undo)
        expect(await Promise.all(TABLES.map(count))).toEqual([0, 0, 0, 0, 0, 0])
        await withItem(everything)
        expect(await Promise.all(TABLES.slice(0, 5).map(count))).toEqual([1, 2, 1, 1, 1])
      })

      it('follows nested transactions, and wakes the relay after the outermost COMMIT', async () => {
        await nextTurn()
        let wakes = 0
        const remove = addRelay(store, 'default', { expect() {}, wake: () => ++wakes > 0 })
        await withItem(async (tx) => {
          await db.nested(tx, (inner) => outbox().publish(inner, event))
          await expect(db.nested(tx, (inner) => slowly(inner).then(() => Promise.reject(undo)))).rejects.toBe(
            undo,
          )
          await nextTurn()
          expect(wakes).toBe(0)
        })
        await nextTurn()
        remove()
        expect(wakes).toBeGreaterThan(0)
        expect(await stored()).toEqual([1, 1])
      })

      it('commits calls that were not awaited', async () => {
        await withItem((tx) => {
          void slowly(tx).then(() => outbox().publish(tx, event))
          void trip.start(tx, undefined)
        })
        expect([...(await stored()), await count('holdfast_saga')]).toEqual([1, 2, 1])
      })

      it('commits a call that was not awaited and waits behind a statement', async () => {
        await withItem(async (tx) => {
          db.raw(tx, 'update item set note = null').catch(() => {})
          void outbox().publish(tx, event)
        })
        expect(await stored()).toEqual([1, 1])
      })

      it.each<[string, (tx: Foreign) => unknown]>([
        ['payload', (tx) => outbox().publish(tx, { ...event, payload: 1n })],
        ['slow', (tx) => slowly(tx, 'bad')],
        ['input', (tx) => trip.start(tx, 1n as never)],
        ['version', (tx) => updateVersioned(tx, 'item', { id: 1 }, 7n, { note: 'a' })],
        ['token', (tx) => [fence(tx, token(2n)), fence(tx, token(1n))]],
        ['undo', (tx) => createInbox(store).handle(tx, message, () => Promise.reject(undo))],
      ])('rolls back if a call that was not awaited fails: %s', async (text, call) => {
        // Drizzle wraps the error of its COMMIT.
        await expect(
          withItem((tx) => void call(tx)).catch((error) => Promise.reject(error.cause ?? error)),
        ).rejects.toThrow(text)
        await db.transaction(async () => {})
        expect(await stored()).toEqual([0, 0])
      })

      it('keeps a call that outlives its transaction out of the next one', async () => {
        let resume = (_?: unknown) => {}
        let late: unknown
        pause = () =>
          new Promise((resolve) => {
            resume = resolve
          })
        const first = withItem((tx) => {
          late = slowly(tx)
          throw undo
        })
        await expect(first).rejects.toBe(undo)
        await withItem(async () => {
          resume()
          await expect(late).rejects.toMatchObject({ code: 'TRANSACTION_STATE' })
        })
        expect(await stored()).toEqual([1, 0])
      })

      it('refuses the root object and a finished transaction', async () => {
        const refuses = (tx: Foreign) =>
          expect(async () => outbox().publish(tx, event)).rejects.toThrow(
            name === 'holdfast' ? /has ended|must be/ : /no transaction is open/,
          )
        let finished: unknown
        await withItem((tx) => {
          finished = tx
        })
        await refuses(db.root)
        await refuses(finished)
        if (!db.reusesHandle) await db.transaction(() => refuses(finished))
        expect(await stored()).toEqual([1, 0])
      })

      if (name === 'holdfast') return

      if (kind === 'postgres' ? name !== 'prisma' : name === 'kysely' || name === 'knex')
        it('writes through tx.client', async () => {
          const write = (end: () => unknown) =>
            store.transaction(async (tx) => {
              await db.adopt?.(tx.client, async (wrapped) => db.insert(wrapped, 1))
              await outbox().publish(tx, event)
              await end()
            })
          await expect(write(() => Promise.reject(undo))).rejects.toBe(undo)
          expect(await stored()).toEqual([0, 0])
          await write(() => {})
          expect(await stored()).toEqual([1, 1])
        })

      it('handles a message once in the transaction of the application', async () => {
        await using broker = storeQueue(store, { partitions: 1, log: silentLog })
        const topic = randomUUID()
        await broker.publish([{ ...message, topic }], { signal: new AbortController().signal })
        await using consumer = createInbox(store).consumer({
          broker,
          topic,
          group: 'g',
          log: silentLog,
          retry: { initialDelayMs: 1, maxDelayMs: 1 },
          transaction: (work) => db.transaction(work),
          async handler(tx: Foreign, _, { attempt }) {
            await db.insert(tx, attempt)
            await outbox().publish(tx, event)
            if (attempt === 2 && kind === 'postgres') await db.raw(tx, 'select 1 / 0').catch(() => {})
            else if (attempt < 3) throw undo
          },
        })
        await expect.poll(() => consumer.stats().handled + consumer.stats().deadLetters).toBe(1)
        expect(await store.read('select id from item')).toEqual([{ id: 3 }])
        expect(await stored()).toEqual([1, 1])
      })

      if (kind === 'postgres' || name !== 'typeorm')
        it('stores no write of a handler that continues after its attempt has ended', async () => {
          await using broker = storeQueue(store, { partitions: 1, log: silentLog })
          const topic = randomUUID()
          await broker.publish([{ ...message, topic }], { signal: new AbortController().signal })
          const [entered, resumed, written] = [deferred<void>(), deferred<void>(), deferred<unknown>()]
          await using consumer = createInbox(store).consumer({
            broker,
            topic,
            group: 'g',
            log: silentLog,
            transaction: (work) => db.transaction(work),
            async handler(tx: Foreign) {
              entered.resolve()
              await resumed.promise
              await db.insert(tx, 2).then(written.resolve, written.resolve)
            },
          })
          await entered.promise
          await consumer.stop({ drainTimeoutMs: 0 })
          await withItem(() => {})
          resumed.resolve()
          await written.promise
          expect(await store.read('select id from item')).toEqual([{ id: 1 }])
        })
    })

    if (kind === 'postgres')
      it('does not count a closed store, or one with an ended pool, among several stores', async () => {
        const db = await libraries.pg(load, at)
        const pool = new (load('pg').Pool)()
        const others = [postgres(pool, { prefix: 'a_' }), postgres(db.root, { prefix: 'b_' })] as const
        const write = () => db.transaction((tx) => fence(tx, token(1n)))
        try {
          await expect(write()).rejects.toThrow('several stores')
          await Promise.all([pool.end(), others[1].close()])
          await write()
          expect(await count('holdfast_fence')).toBe(1)
        } finally {
          await Promise.all([db.close(), ...others.map((other) => other.close())])
        }
      })

    describe('tx.client', () => {
      const run = async (client: Foreign, ...texts: string[]) => {
        for (const text of texts)
          await (kind === 'postgres' ? client.query(text) : client.prepare(text).run())
      }
      const insert = (id: number) => `insert into item (id) values (${id})`

      it('turns transactions into savepoints, ignores release, and refuses use after the end', async () => {
        const client = await store.transaction(async ({ client }) => {
          await run(client, 'begin', insert(1), 'commit', 'begin', insert(2))
          await outbox().publish(client, event)
          await run(client, 'rollback')
          client[kind === 'postgres' ? 'release' : 'close']()
          await outbox().publish(client, event)
          expect(await stored()).toEqual([0, 0])
          return client
        })
        await expect(run(client, insert(3))).rejects.toMatchObject({ code: 'TRANSACTION_STATE' })
        expect(await stored()).toEqual([1, 1])
      })

      it.each([
        ['begin', 'commit', 'rollback'],
        ['savepoint a', 'release a', 'rollback to a'],
      ])(
        'keeps the order of messages, and discards queued work, across %s',
        async (begin, commit, rollback) => {
          const hooks: number[] = []
          await store.transaction(async (tx) => {
            await outbox().publish(tx.client, { ...event, payload: 1 })
            tx.afterCommit(() => void hooks.push(1))
            await run(tx.client, begin)
            await outbox().publish(tx.client, { ...event, payload: 2 })
            await run(tx.client, commit, begin)
            await outbox().publish(tx, { ...event, payload: 3 })
            tx.afterCommit(() => void hooks.push(3))
            await run(tx.client, 'savepoint a', 'release a', rollback)
          })
          const rows = await store.read('select payload from holdfast_outbox order by sequence')
          expect([rows.map((row) => Number(row.payload)), hooks]).toEqual([[1, 2], [1]])
        },
      )

      it('does not commit if a call overlaps a savepoint that rolls back', async () => {
        const ended = store.transaction(async (tx) => {
          const published = slowly(tx)
          await run(tx.client, 'begin')
          await published
          await run(tx.client, 'rollback').catch(() => {})
        })
        await expect(ended).rejects.toMatchObject({ outcome: 'not-applied' })
      })

      if (kind === 'postgres') {
        it.each([
          ['begin', 'commit', 'rollback'],
          ['savepoint a', 'release a', 'rollback to a'],
        ])('discards messages after %s if %s fails', async (begin, commit, rollback) => {
          await store.transaction(async ({ client }) => {
            await run(client, insert(1), begin)
            await outbox().publish(client, event)
            for (const text of [insert(1), commit]) await expect(run(client, text)).rejects.toThrow()
            await run(client, rollback)
          })
          expect(await stored()).toEqual([1, 0])
        })

        it('leaves no transaction open if the work throws while BEGIN is in flight', async () => {
          const ended = store.transaction(async (tx) => {
            void tx.client.query(insert(1))
            throw undo
          })
          await expect(ended).rejects.toBe(undo)
          await store.execute(insert(2))
          const other = await libraries.pg(load, at)
          const { rows } = await other.root.query('select id from item').finally(other.close)
          expect(rows).toEqual([{ id: 2 }])
        })

        it('does not report a value that the driver cannot send as an outage', async () => {
          const ended = store.transaction((tx) => tx.client.query('select $1::json', [{ n: 1n }]))
          await expect(ended).rejects.toBeInstanceOf(TypeError)
        })
      }

      const failing = kind === 'postgres' ? insert(1) : 'insert or rollback into item (id) values (1)'
      it.each([['commit'], ['select 1; commit'], ['begin'], ['begin', 'begin'], [failing]])(
        'does not commit after %s',
        async (...texts) => {
          const ended = store.transaction((tx) => run(tx.client, insert(1), ...texts).catch(() => {}))
          await expect(ended).rejects.toMatchObject({ outcome: 'not-applied' })
          expect(await stored()).toEqual([0, 0])
        },
      )

      it('works as the first statement of concurrent transactions', async () => {
        await Promise.all([1, 2, 3].map((id) => store.transaction((tx) => run(tx.client, insert(id)))))
        expect(await stored()).toEqual([3, 0])
      })

      if (kind === 'postgres')
        it('retries a serialization failure that a library has wrapped', async () => {
          const attempts = store.transaction(async (tx) => {
            if (tx.attempt === 1)
              await run(tx.client, "do $$ begin raise sqlstate '40001'; end $$").catch(() =>
                Promise.reject(undo),
              )
            return tx.attempt
          })
          expect(await attempts).toBe(2)
        })
    })

    if (kind === 'sqlite')
      describe.each(version === 'root' ? ['driver'] : ['driver', 'drizzle'])('synchronous %s', (name) => {
        let db: Foreign
        beforeAll(() => {
          db = openSqlite()
        })
        afterAll(() => void db.close())
        function withItem(work: (tx: Foreign) => unknown): void {
          const run = (tx: Foreign): void => {
            db.exec('insert into item (id) values (1)')
            work(tx)
          }
          if (name === 'driver') db.transaction(run)(db)
          else load('drizzle-orm/better-sqlite3').drizzle(db).transaction(run)
        }

        it('finishes or throws before each call returns', async () => {
          const everything = (expected: bigint) => (tx: Foreign) => {
            void createInbox(store).handle(tx, message, () => void outbox().publish(tx, event))
            void trip.start(tx, undefined)
            void fence(tx, token(1n))
            void updateVersioned(tx, 'item', { id: 1 }, expected, { note: 'a' })
          }
          expect(() => withItem(everything(7n))).toThrow(/version/)
          expect(await Promise.all(TABLES.map(count))).toEqual([0, 0, 0, 0, 0, 0])
          withItem(everything(1n))
          expect(await Promise.all(TABLES.map(count))).toEqual([1, 1, 0, 1, 1, 1])
        })

        it('blocks COMMIT during an asynchronous call, and keeps the call out of the next transaction', async () => {
          let late: unknown
          expect(() =>
            withItem((tx) => {
              late = slowly(tx)
            }),
          ).toThrow(/FOREIGN KEY/)
          db.exec('begin')
          await expect(late).rejects.toMatchObject({ code: 'TRANSACTION_STATE' })
          await expect(slowly(db, 'bad')).rejects.toThrow('slow')
          await slowly(db)
          db.exec('commit')
          expect(await stored()).toEqual([0, 1])
        })

        it('does not guess among several stores', async () => {
          await using _other = sqlite({ open: openSqlite, prefix: 'other_' })
          expect(() => withItem((tx) => fence(tx, token(1n)))).toThrow(/several stores/)
          withItem((tx) => store.join(tx, (joined) => fence(joined, token(1n))))
          expect(await count('holdfast_fence')).toBe(1)
        })
      })
  },
)

function own(store: Store): Library {
  return {
    root: store,
    transaction: (work) => store.transaction(work),
    nested: (tx, work) => tx.transaction(work),
    insert: (tx, id) => tx.execute(`insert into item (id) values (${id})`),
    raw: (tx, text, values) => tx.execute(text, values),
    close: async () => {},
  }
}
