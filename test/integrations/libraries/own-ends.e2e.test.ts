/** A callback that tries to end Holdfast's transaction, on every adapter. */
import { createAdmin } from 'holdfast/admin'
import { expect, it } from 'vitest'
import { z } from 'zod'
import type { Foreign } from '#support/foreign'
import { connect, createTables, freshPlace, setups } from './setups.ts'

it.each(setups)(
  'a COMMIT or ROLLBACK sent by the callback itself is rejected or detected, with $version $name on $driver',
  async (setup) => {
    await using place = await freshPlace(setup)
    await using on = await connect(setup, place.at, 4)
    await createTables(on)
    const [{ hf, db }, { name, driver }] = [on, setup]
    type End = (tx: Foreign, verb: string) => unknown
    const template = (verb: string) => Object.assign([verb], { raw: [verb] })
    const byMethod: End = (tx, verb) => tx[verb]()
    const methods: Record<string, End | false> = {
      knex: byMethod,
      sequelize: byMethod,
      'mikro-orm': byMethod,
      pglite: (tx) => tx.rollback(),
      typeorm: (tx, verb) => tx.queryRunner[`${verb}Transaction`](),
    }
    const unseen: Record<string, End> = {
      prisma: db.raw,
      custom: db.raw,
      'postgres.js': (tx, verb) => tx(template(verb)),
      pglite: (tx, verb) => tx.sql(template(verb)),
    }
    const hidden = unseen[name]

    for (const verb of ['commit', 'rollback']) {
      for (const end of [hidden !== db.raw && db.raw, methods[name]].filter(Boolean) as End[]) {
        const ended = hf.transaction(async (tx) => {
          await on.mark(tx, 'refused')
          await (async () => end(tx, verb))().catch(() => {})
        })
        await expect(ended, `${verb} by ${end}`).rejects.toMatchObject({ outcome: 'not-applied' })
      }
      if (hidden === undefined) continue
      const afterwards = [
        () => {},
        () => Promise.reject(new Error('no')),
        (tx: Foreign) => driver === 'sqlite' || hidden(tx, 'begin'),
      ]
      for (const then of afterwards)
        await expect(
          hf.transaction(async (tx) => {
            await hidden(tx, verb)
            await then(tx)
          }),
        ).rejects.toMatchObject({ code: 'TRANSACTION_ENDED', outcome: 'unknown' })
    }
    expect(await on.marks()).toEqual([])

    async function work(tx: Foreign, verb: string): Promise<void> {
      await on.mark(tx, verb)
      await (hidden ?? (methods[name] || db.raw))(tx, verb)
    }
    const retry = { maxAttempts: 3, initialDelayMs: 1 }
    const topic = hf.topic('t', { events: { work: z.string() }, key: String })
    const job = hf.saga('job', (s, verb: string) => s.transaction('a', (tx) => work(tx, verb), { retry }))
    for (const id of ['commit', 'rollback'])
      await hf.transaction((tx) => topic.publish(tx, 'work', id).then(() => job.start(tx, id, { id })))
    await hf.worker([job, topic.consumer('c', { work }, { retry })]).drain()
    expect(await on.marks()).toEqual(hidden ? ['commit', 'commit'] : [])
    // On SQLite, the event is claimed before its handler runs. A COMMIT that Holdfast cannot intercept
    // therefore marks the event as handled, which leaves one failure fewer.
    expect((await createAdmin(hf).failures())?.total.value).toBe(hidden && driver === 'sqlite' ? 3 : 4)
    expect(await job.get('rollback').state()).toBe(hidden ? 'stuck' : 'failed')
    const { skipped } = await createAdmin(hf).run(
      { action: 'work.retry', filter: { all: true } },
      { actor: 'a' },
    )
    expect(skipped).toHaveLength(hidden ? 2 : 0)
  },
)

// MikroORM is built on Kysely's controlled transactions.
const controlled = setups.filter(({ name }) => name === 'kysely')

it.each(controlled)(
  'a callback cannot roll back a controlled transaction or its savepoint, with $version $name on $driver',
  async (setup) => {
    await using place = await freshPlace(setup)
    await using on = await connect(setup, place.at, 4, ({ root }) => ({
      async transaction(work) {
        const trx = await root.startTransaction().execute()
        try {
          await work(trx)
          await trx.commit().execute()
        } catch (error) {
          await trx.rollback().execute()
          throw error
        }
      },
    }))
    await createTables(on)

    for (const handleOf of [(tx: Foreign) => tx, (tx: Foreign) => tx.savepoint('inner').execute()]) {
      const ended = on.hf.transaction(async (tx) => {
        await on.mark(tx, 'refused')
        const handle = await handleOf(tx)
        await expect(handle.rollback().execute()).rejects.toThrow('cannot commit or roll back')
      })
      await expect(ended).rejects.toMatchObject({ outcome: 'not-applied', cause: { code: 'UNSUPPORTED' } })
    }
    // A late rollback of a finished transaction must not fail the next transaction on the same connection.
    const { finished } = await on.hf.transaction((tx) => ({ finished: tx }))
    await on.hf.transaction(async (tx) => {
      await on.mark(tx, 'next')
      await expect(finished.rollback().execute()).rejects.toThrow('already committed')
    })
    expect(await on.marks()).toEqual(['next'])
  },
)
