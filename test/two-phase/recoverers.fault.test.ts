/** Concurrent recovery passes and a paused coordinator must all follow the same decision. */

import { afterEach, expect, it } from 'vitest'
import { until } from '#support/wait'
import { failpoints } from '../../src/api/testing/index.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'
import { coordinatorOf } from './stores.ts'
import { move, NOTHING, openWorld, type World } from './world.ts'

afterEach(() => failpoints.reset())

it.each(['apart', 'orders'] as const)(
  'a paused coordinator still sees that its transaction was aborted, even after two overlapping recovery passes (log: %s)',
  async (place) => {
    await using world = await openWorld(place)
    const [first, second] = [world.coordinator(), world.coordinator()]
    let recovered = 0
    failpoints.arm(
      'two-phase.deciding',
      async () => {
        failpoints.arm(
          'two-phase.recover.decided',
          async () => {
            await second.recover({ inDoubtTimeoutMs: 0 })
            recovered += 1
          },
          { times: 1 },
        )
        await first.recover({ inDoubtTimeoutMs: 0 })
        recovered += 1
      },
      { times: 1 },
    )
    await expect(move(world.coordinator(), world, 'a')).rejects.toMatchObject({ code: 'TWO_PHASE_ABORTED' })
    expect(recovered).toBe(2)
    expect(await world.audit()).toEqual(NOTHING)
  },
)

it('recovery tries again to store its abort decision if the decision that it conflicted with has been deleted', async () => {
  await using world = await openWorld('apart')
  const gid = await leavePrepared(world)
  let deleted = false
  /** Deletes the conflicting decision between the recoverer's insert and its read. */
  const log = new Proxy(world.log, {
    get(target, name) {
      if (name !== 'transaction') return bound(target, name)
      const transaction: Store['transaction'] = (work, options) =>
        target.transaction((tx, attempt) => {
          const watched = new Proxy(tx, {
            get(inner, member) {
              if (member !== 'execute' || deleted) return bound(inner, member)
              return async (statement: never) => {
                await world.log.execute(decision(gid, 'abort'))
                const inserted = await inner.execute(statement)
                await world.log.execute('delete from holdfast_two_phase')
                deleted = inserted === 0
                return inserted
              }
            },
          })
          return work(watched, attempt)
        }, options)
      return transaction
    },
  })
  await coordinatorOf({ ...world, log }).recover({ inDoubtTimeoutMs: 0 })
  expect(deleted).toBe(true)
  expect(await world.audit()).toEqual(NOTHING)
})

it('recovery commits the branches if a commit decision is stored just before it tries to store an abort decision', async () => {
  await using world = await openWorld('apart')
  const gid = await leavePrepared(world)
  const waiting =
    "select 1 from pg_stat_activity where datname = current_database() and wait_event = 'transactionid'"
  const { recovered } = await world.log.transaction(async (tx) => {
    await tx.execute(decision(gid, 'commit'))
    const recovered = world.coordinator().recover({ inDoubtTimeoutMs: 0, timeoutMs: 120_000 })
    await until(async () => (await world.log.read(waiting)).length > 0, { what: 'the insert of the abort' })
    return { recovered }
  })
  expect(await recovered).toMatchObject({ committed: 2, rolledBack: 0 })
  expect(await world.audit()).toEqual({ orders: ['a'], payments: ['a'], prepared: [] })
})

/** Leaves a prepared transaction without a decision, and returns the gid of one branch. */
async function leavePrepared(world: World): Promise<string> {
  failpoints.arm('two-phase.prepared', 'throw')
  failpoints.arm('two-phase.giving-up', 'throw')
  await expect(move(world.coordinator(), world, 'a')).rejects.toThrow()
  failpoints.reset()
  const [{ gid } = { gid: '' }] = await world.payments.read<{ gid: string }>(
    'select gid from pg_prepared_xacts where database = current_database()',
  )
  expect(gid).not.toBe('')
  return gid
}

function bound<T extends object>(target: T, name: string | symbol): unknown {
  const member = Reflect.get(target, name, target) as unknown
  return typeof member === 'function' ? member.bind(target) : member
}

/** The decision of another process for the transaction with this gid. */
function decision(gid: string, made: 'commit' | 'abort') {
  const [, log = '', id = ''] = gid.split(':')
  return sql`insert into holdfast_two_phase (id, log, decision, participants, decided_by, begun_at_ms, decided_at_ms)
    values (${id}, ${log}, ${made}, '{"payments":""}', 'another', 1, 1)`
}
