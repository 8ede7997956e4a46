/**
 * Correct programs that resemble a write past `tx`, with every library. A program that needs no Holdfast also runs in the
 * library's own transactions, and must have the same effects. If you add a guard, add its programs first. Those of the
 * engine's rules are in test/api/endings/right-programs.db.test.ts.
 */
import { AsyncResource } from 'node:async_hooks'
import { EventEmitter } from 'node:events'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { outside } from 'holdfast'
import { describe, expect, it, onTestFinished } from 'vitest'
import type { Foreign } from '#support/foreign'
import { until } from '#support/wait'
import { onPrisma } from '../adapters.ts'
import { type Library, libraries, loader } from '../libraries.ts'
import { connect, hasServer, setups } from '../setups.ts'
import { isSynchronous, POOL_SIZE, shortenWait, useWatchedPlace } from './watched-place.ts'

const DECLINED = new Error('declined')
const upTo = (last: number, first = 1) => Array.from({ length: last - first + 1 }, (_, i) => first + i)

interface World {
  readonly db: Library
  transaction(work: (tx: Foreign) => Promise<unknown>): PromiseLike<unknown>
  /** Writes a row through the root object, in the library's usual way. */
  write(id: number): Promise<unknown>
  /** Sends SQL through the root object. */
  send(text: string): Promise<unknown>
  /** Nobody in the program awaits `running`, but the test does in the end. */
  detach(running: Promise<unknown>): void
}

interface Program {
  readonly ids: readonly number[]
  /** True if it needs several connections, or PostgreSQL's functions. */
  readonly needsServer?: true
  run(world: World): Promise<unknown>
}

/** Like many rate limiters, it starts the next task from the one that has just ended. */
function sharedQueue(): <T>(task: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = []
  return (task) =>
    new Promise((resolve, reject) => {
      const startNext = () => waiting.shift() && waiting[0]?.()
      if (waiting.push(() => task().then(resolve, reject).finally(startNext)) === 1) waiting[0]?.()
    })
}

const PROGRAMS: Record<string, Program> = {
  'logs without awaiting it': {
    ids: upTo(6),
    async run({ db, transaction, write, detach }) {
      for (const id of [1, 3, 5])
        await transaction(async (tx) => {
          detach(write(id))
          await db.insert(tx, id + 1)
        })
    },
  },
  'logs in more concurrent transactions than the pool has connections': {
    ids: upTo(24),
    run: ({ db, transaction, send, detach }) =>
      Promise.all(
        upTo(12).map((id) =>
          transaction(async (tx) => {
            await db.insert(tx, id)
            detach(send(`insert into item (id) values (${id + 12})`))
          }),
        ),
      ),
  },
  'logs, and then rolls back': {
    ids: [2],
    run: ({ db, transaction, write, detach }) =>
      expect(
        transaction(async (tx) => {
          await db.insert(tx, 1)
          detach(write(2))
          throw DECLINED
        }),
      ).rejects.toBe(DECLINED),
  },
  "writes in an emitter's listener": {
    ids: [1, 2],
    async run({ db, transaction, write, detach }) {
      const events = new EventEmitter().on('paid', () => detach(write(2)))
      await transaction(async (tx) => {
        await db.insert(tx, 1)
        events.emit('paid')
      })
    },
  },
  "arms the timer of a buffer that also has other requests' lines": {
    ids: upTo(4),
    async run({ db, transaction, send, detach }) {
      const [lines, begun] = [[] as number[], Promise.withResolvers<void>()]
      const flush = () => send(`insert into item (id) values (${lines.splice(0).join('), (')})`)
      const log = (id: number) => lines.push(id) === 1 && detach(sleep(20).then(flush))
      const others = begun.promise.then(() => [3, 4].map(log))
      await transaction(async (tx) => {
        log(2)
        begun.resolve()
        await others
        await sleep(60)
        await db.insert(tx, 1)
      })
    },
  },
  'records a mail that it has not awaited, and that is faster than its commit': {
    ids: [1, 2],
    run: async ({ db, transaction, write, detach }) =>
      transaction(async (tx) => {
        await db.insert(tx, 1)
        detach(sleep(5).then(() => write(2)))
        await sleep(40)
      }),
  },
  "shares a queue that starts another request's write": {
    ids: [1, 2],
    async run({ db, transaction, write }) {
      const [limit, begun] = [sharedQueue(), Promise.withResolvers<void>()]
      const other = begun.promise.then(() => limit(() => write(2)))
      await transaction(async (tx) => {
        await limit(() => sleep(20, begun.resolve()))
        await sleep(20)
        await db.insert(tx, 1)
      })
      await other
    },
  },
  'writes from setImmediate, and from an interval that outlives its transaction': {
    ids: upTo(5),
    async run({ db, transaction, write, detach }) {
      const beaten = Promise.withResolvers<void>()
      await transaction(async (tx) => {
        detach(nextTurn().then(() => write(2)))
        let next = 3
        const heartbeat = setInterval(() => {
          detach(write(next))
          if (++next > 5) beaten.resolve(clearInterval(heartbeat))
        }, 20)
        await sleep(30)
        await db.insert(tx, 1)
      })
      await beaten.promise
    },
  },
  "starts a loader's batch of other requests' writes": {
    ids: upTo(4),
    async run({ db, transaction, send, detach }) {
      const [keys, begun] = [[] as number[], Promise.withResolvers<void>()]
      let batch: Promise<unknown> | undefined
      function load(key: number): Promise<unknown> {
        keys.push(key)
        batch ??= nextTurn().then(() => send(`insert into item (id) values (${keys.join('), (')})`))
        return batch
      }
      const others = begun.promise.then(() => Promise.all([3, 4].map(load)))
      await transaction(async (tx) => {
        detach(load(2))
        begun.resolve()
        await sleep(20)
        await db.insert(tx, 1)
      })
      await others
    },
  },
  "waits behind another request's write in a queue that keeps each caller's context": {
    ids: [1, 2],
    needsServer: true,
    async run({ db, transaction, write }) {
      const [limit, begun] = [sharedQueue(), Promise.withResolvers<void>()]
      const other = begun.promise.then(() => limit(AsyncResource.bind(() => write(2))))
      await transaction(async (tx) => {
        await limit(() => sleep(20, begun.resolve()))
        await limit(AsyncResource.bind(async () => db.insert(tx, 1)))
      })
      await other
    },
  },
  "waits behind another request's write in a queue whose tasks run in outside": {
    ids: [1, 2],
    needsServer: true,
    async run({ db, transaction, write }) {
      const [queue, begun] = [sharedQueue(), Promise.withResolvers<void>()]
      const limit = (task: () => Promise<unknown>) => queue(() => outside(task))
      const other = begun.promise.then(() => limit(() => write(2)))
      await transaction(async (tx) => {
        await limit(() => sleep(20, begun.resolve()))
        await limit(async () => db.insert(tx, 1))
      })
      await other
    },
  },
  'stores a token that it has refreshed lazily, and counts its rate in the same pool': {
    ids: [1, 2, 3],
    needsServer: true,
    async run({ db, transaction, write, send }) {
      let token: Promise<unknown> | undefined
      const callProvider = async () => {
        token ??= outside(() => write(2))
        await token
        await outside(() => send('insert into item (id) values (3) on conflict do nothing'))
      }
      await transaction(async (tx) => {
        await Promise.all([callProvider(), callProvider()])
        await db.insert(tx, 1)
      })
    },
  },
  'opens a transaction that it does not await': {
    ids: [1, 2, 3],
    needsServer: true,
    run: async ({ db, transaction, detach }) =>
      transaction(async (tx) => {
        const both = async (own: Foreign) => {
          await db.raw(own, 'select add(2)')
          await db.insert(own, 3)
        }
        detach(Promise.resolve(db.transaction(both)))
        await sleep(100)
        await db.insert(tx, 1)
      }),
  },
  'does not await a transaction that locks a row which it changes too': {
    ids: [1, 2],
    needsServer: true,
    async run({ db, transaction, write, detach }) {
      await write(1)
      await transaction(async (tx) => {
        const listener = async (own: Foreign) => {
          await db.raw(own, 'select * from item for update')
          await db.insert(own, 2)
        }
        detach(Promise.resolve(db.transaction(listener)))
        await sleep(100)
        await db.raw(tx, "update item set note = 'changed'")
      })
    },
  },
  'logs more lines than the pool has connections, and then reads through the root object': {
    ids: upTo(3 * POOL_SIZE),
    needsServer: true,
    run: async ({ transaction, send, detach }) =>
      transaction(async () => {
        for (const id of upTo(3 * POOL_SIZE)) detach(send(`insert into item (id) values (${id})`))
        await send('select count(*) from item')
      }),
  },
  'logs through a function, a procedure, and a function that catches all errors': {
    ids: [1, 2, 3],
    needsServer: true,
    run: async ({ transaction, send, detach }) =>
      transaction(async () => {
        for (const text of ['select add(1)', 'call book(2)', 'select add_quietly(3)']) detach(send(text))
        await sleep(100)
      }),
  },
  'does not await a function that changes a row which it has locked': {
    ids: [1],
    needsServer: true,
    async run({ db, transaction, write, send, detach }) {
      await write(1)
      await transaction(async (tx) => {
        await db.raw(tx, "update item set note = 'locked'")
        detach(send('select touch(1)'))
        await sleep(400)
      })
    },
  },
  'reads through a function, takes a number, locks rows and notifies, all through the root object': {
    ids: [1],
    needsServer: true,
    async run({ db, transaction, write, send }) {
      await write(1)
      await transaction(async () => {
        for (const text of [
          'select total()',
          "select nextval('ticket')",
          'select * from item for update',
          'notify a',
        ])
          await send(text)
        await db.transaction(async (own) => db.raw(own, 'select total()'))
      })
    },
  },
  'catches the error of a function that it calls through the root object': {
    ids: [1],
    needsServer: true,
    run: async ({ db, transaction, send }) =>
      transaction(async (tx) => {
        for (const _ of upTo(2 * POOL_SIZE)) await expect(send('select 1 / total()')).rejects.toThrow()
        await db.insert(tx, 1)
      }),
  },
  'awaits an audit row and a failure record, and rolls back': {
    ids: [2, 3, 4],
    needsServer: true,
    run: ({ db, transaction, write, send }) =>
      expect(
        transaction(async (tx) => {
          await outside(() => write(2))
          await db.insert(tx, 1)
          await outside(() => send('select add(3)'))
          await outside(() => db.transaction((own) => db.insert(own, 4)))
          throw DECLINED
        }),
      ).rejects.toBe(DECLINED),
  },
  'awaits a call to a service in outside': {
    ids: [1],
    run: async ({ db, transaction }) =>
      transaction((tx) => outside(() => sleep(5)).then(() => db.insert(tx, 1))),
  },
}

describe.each(setups.filter(({ name }) => name !== 'custom'))('$version $name on $driver', (setup) => {
  const on = useWatchedPlace(setup)
  /** MikroORM's managers are not shared between requests. */
  const rootOf = (db: Library) => (setup.name === 'mikro-orm' ? db.root.fork() : db.root)

  async function run(program: Program, db: Library, transaction: World['transaction']): Promise<void> {
    const detached: Promise<unknown>[] = []
    await program.run({
      db,
      transaction,
      write: async (id) => db.insert(rootOf(db), id),
      send: async (text) => db.raw(rootOf(db), text),
      detach(running) {
        running.catch(() => {})
        detached.push(running)
      },
    })
    await Promise.all(detached)
  }

  const programs = Object.entries(PROGRAMS).filter(([, { needsServer }]) => hasServer(setup) || !needsServer)

  if (!isSynchronous(setup))
    it.for(programs)('keeps the effects of a program that %s', async ([, program]) => {
      await run(program, on.db, (work) => on.hf.transaction(work))
      expect([await on.ids(), on.errors]).toEqual([program.ids, []])
    })

  if (hasServer(setup))
    it('has the same effects without Holdfast', async () => {
      const alone = await libraries[setup.name]({ ...setup, load: loader(setup.version), at: on.at, max: 20 })
      onTestFinished(async () => void (await alone.close()))
      for (const [name, program] of programs) {
        await on.db.raw(on.db.root, 'delete from item')
        await run(program, alone, alone.transaction)
        expect(await on.ids(), name).toEqual(program.ids)
      }
    })

  if (isSynchronous(setup))
    it("refuses a synchronous logger's write, and logs that, although the logger swallows the error", async () => {
      await on.hf.transaction(() => void (async () => on.db.insert(on.db.root, 1))().catch(() => {}))
      expect([await on.ids(), on.errors]).toEqual([[], [expect.stringMatching(/refused a write.*outside\(/)]])
    })

  it('keeps the lines of a logger that uses hf.transaction in outside, after a commit and a rollback', async () => {
    const { db, hf } = on
    const log = (id: number) => void outside(() => hf.transaction((tx) => db.insert(tx, id)))
    await hf.transaction(async (tx) => log(2) ?? db.insert(tx, 1))
    await expect(hf.transaction(() => Promise.reject(log(3) ?? DECLINED))).rejects.toBe(DECLINED)
    await until(async () => (await on.ids()).length === 3)
    expect(on.errors).toEqual([])
  })

  if (!isSynchronous(setup))
    it("keeps a logger's line while the callback goes on working for longer than Holdfast waits", async () => {
      shortenWait(500)
      const { db, hf } = on
      let logged: unknown
      await hf.transaction(async (tx) => {
        logged = db.insert(rootOf(db), 1)
        for (const _ of upTo(60)) await sleep(20).then(() => db.raw(tx, "insert into marks values ('work')"))
      })
      await logged
      expect([await on.ids(), on.errors]).toEqual([[1], []])
    })

  if (setup.name === 'prisma') {
    it("keeps the requests of Prisma's array form together while they are held back", async () => {
      const { db, hf } = on
      const { item } = db.root
      let failing: Promise<unknown> | undefined
      await hf.transaction(async (tx) => {
        const requests = [
          item.create({ data: { id: 2 } }),
          item.count(),
          item.findUniqueOrThrow({ where: { id: 3 } }),
          item.create({ data: { id: 2 } }),
        ]
        failing = db.root.$transaction(requests).catch(() => 'rolled back')
        await sleep(50)
        await db.insert(tx, 1)
      })
      expect([await failing, await on.ids(), on.errors]).toEqual(['rolled back', [1], []])
    })
  }

  if (!hasServer(setup)) return

  if (setup.name === 'pg') {
    it("keeps a logger's line while the callback waits for a slow service", async () => {
      const { db, hf } = on
      await hf.transaction(() => sleep(3_000, void db.insert(db.root, 1)))
      expect([await on.ids(), on.errors]).toEqual([[1], []])
    })

    it('sends the statements of a client in their order, and before its release, although nobody awaits them', async () => {
      const { db, hf } = on
      await hf.transaction(async () => {
        const client = await db.root.connect()
        for (const text of ['begin', 'insert into item (id) values (1)', 'update item set id = 2', 'commit'])
          void client.query(text)
        client.release()
        await sleep(100)
      })
      await until(async () => (await on.ids()).length > 0)
      expect([await on.ids(), on.errors]).toEqual([[2], []])
    })
  }

  if (setup.driver === 'pg' && /^(pg|drizzle|kysely)/.test(setup.name))
    it("reads through the root object although its listeners' transactions fill the pool", async () => {
      const { db, hf } = on
      const listeners: PromiseLike<unknown>[] = []
      const request = (id: number) =>
        hf.transaction(async () => {
          listeners.push(db.transaction((own) => db.insert(own, id)))
          await sleep(20)
          await db.raw(db.root, 'select count(*) from item')
        })
      await Promise.all(upTo(4 * POOL_SIZE).map(request))
      await Promise.all(listeners)
      expect([await on.ids(), on.errors]).toEqual([upTo(4 * POOL_SIZE), []])
    })

  if (setup.driver === 'pg')
    it("keeps a logger's line while one slow statement runs on tx", async () => {
      shortenWait(300)
      const { db, hf } = on
      let logged: unknown
      await hf.transaction(async (tx) => {
        logged = db.raw(rootOf(db), 'insert into item (id) values (1)')
        await db.raw(tx, 'select 1 from pg_sleep(1)')
      })
      await logged
      expect([await on.ids(), on.errors]).toEqual([[1], []])
    })

  if (setup.name === 'prisma')
    it('keeps the rows of an audit extension', async () => {
      const { db } = on
      async function create({ args, query }: Foreign) {
        await outside(() => db.root.item.create({ data: { id: args.data.id + 1 } }))
        return query(args)
      }
      const audited = onPrisma(db.root.$extends({ query: { item: { create } } }), on.options)
      await audited.transaction((tx) => db.insert(tx, 1))
      await audited.close()
      expect([await on.ids(), on.errors]).toEqual([[1, 2], []])
    })

  if (setup.name === 'typeorm')
    it("keeps the row that a subscriber writes with its event's manager", async () => {
      const { db, hf } = on
      const { subscribers } = db.root.dataSource
      subscribers.push({
        afterInsert: ({ manager }: Foreign) => manager.query('insert into item (id) values (2)'),
      })
      onTestFinished(() => void subscribers.pop())
      await hf.transaction((tx) => db.insert(tx, 1))
      expect([await on.ids(), on.errors]).toEqual([[1, 2], []])
    })

  it("runs a call with hf in outside, inside the library's own transaction", async () => {
    const { db, hf } = on
    const failing = db.transaction(async (own) => {
      await db.insert(own, 1)
      await outside(() => hf.transaction((tx) => db.insert(tx, 2)))
      throw DECLINED
    })
    await expect(failing).rejects.toBe(DECLINED)
    expect([await on.ids(), on.errors]).toEqual([[2], []])
  })

  it("has sent a logger's lines when the transaction resolves, so that a script can close its pool", async () => {
    const script = await connect(setup, on.at, POOL_SIZE)
    await script.hf.transaction(async (tx) => {
      void script.db.raw(rootOf(script.db), 'insert into item (id) values (2)')
      await script.db.insert(tx, 1)
    })
    await script[Symbol.asyncDispose]()
    expect(await on.ids()).toEqual([1, 2])
  })

  it.for([2, POOL_SIZE])('does not deadlock in outside if callbacks fill a pool of %i', async (size) => {
    await using full = await connect(setup, on.at, size)
    const { db, hf } = full
    const alert = hf.job(`alert-${size}`, () => {})
    const request = (id: number) =>
      hf.transaction(async (tx) => {
        await db.raw(tx, 'select 1')
        await sleep(50)
        await outside(() => db.insert(rootOf(db), id))
        await outside(() => hf.transaction((own) => db.insert(own, id + 8)))
        await outside(() => alert.start(hf, undefined))
        throw DECLINED
      })
    const outcomes = await Promise.allSettled(upTo(8).map(request))
    expect(outcomes).toEqual(upTo(8).map(() => ({ status: 'rejected', reason: DECLINED })))
    const [alerts] = await on.read(
      `select count(*) as n from holdfast.holdfast_work where name = 'alert-${size}'`,
    )
    expect([await on.ids(), Number(alerts.n)]).toEqual([upTo(16), 8])
  })
})
