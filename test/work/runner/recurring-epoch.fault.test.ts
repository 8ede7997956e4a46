/**
 * The store loses the commit in which a runner acquired a lease. Another runner then acquires the same lease
 * and gets the same epoch.
 */

import { describe, expect, it } from 'vitest'
import { until } from '#support/wait'
import { aborted } from '../../../src/core/time/abort.ts'
import type { HeldLease } from '../../../src/primitives/lease/held-lease.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import type { Store } from '../../../src/store/store.ts'
import { claimScheduled } from '../../../src/work/claim/claim.ts'
import { markRead, readEvents } from '../../../src/work/claim/events.ts'
import { release } from '../../../src/work/claim/release.ts'
import { SlotShares } from '../../../src/work/claim/slot-shares.ts'
import { saga } from '../engine.ts'
import { note } from '../program.ts'
import { effectsOf, gate, journalOf, keepStateAt, startRunner, stores } from '../stores.ts'

/** The former runner does not renew its leases during the test, so it does not notice the loss. */
const UNAWARE = { ttlMs: 600_000, pollIntervalMs: 60_000 }

async function leaseOf(store: Store, id: string): Promise<HeldLease> {
  const [row] = await store.read<HeldLease>(
    sql`select scope, name, owner, epoch from holdfast_lease where name = (select holder from holdfast_work where id = ${id})`,
  )
  return { ...row, epoch: BigInt(row?.epoch ?? 0) } as HeldLease
}

describe.each(stores)('a new runner gets the same epoch as the former runner, on $name', ({ open }) => {
  // Two checks protect against this, and either is enough: the name of the runner's lease, and the holder in the saga's
  // row.
  it.each(['step', 'transaction'])('rejects the %s of the former runner', async (kind) => {
    await using opened = await open()
    const { store, at } = opened
    const [early, late] = [gate(), gate()]
    const orderOf = (who: string, pass: () => Promise<void>) =>
      saga('order', async (s) => {
        // Stop on abort. Both runners share this process, so the new runner would otherwise wait for the
        // former runner's attempt.
        async function work({ signal }: { signal: AbortSignal }): Promise<string> {
          await Promise.race([pass(), aborted(signal)])
          signal.throwIfAborted()
          return who
        }
        if (kind === 'step') return s.step('work', work)
        await pass()
        await s.transaction('work', (tx) => note(tx, s.sagaId, who))
        return who
      })
    const order = orderOf('former', early.pass)
    const handle = await order.start(store, undefined, { id: 'a' })
    const goBack = await keepStateAt(at)
    await until(() => store.read('select 1'))
    // If the former runner notices the loss after all, it must not get a new lease before the next one has the saga.
    let mayBegin = Promise.resolve()
    const transaction: Store['transaction'] = (...given) => mayBegin.then(() => store.transaction(...given))
    await using former = await startRunner({ ...store, transaction }, [order], UNAWARE)
    await early.reached
    mayBegin = late.reached
    const { epoch } = await leaseOf(store, 'a')
    await goBack()
    // A copy of the store has its own lease loop, like another process.
    await using _next = await startRunner({ ...store }, [orderOf('next', late.pass)])
    await late.reached
    const before = await journalOf(store, 'a')
    early.open()
    await until(() => former.stats().inMemory === 0)
    const after = await journalOf(store, 'a')
    late.open()
    expect((await leaseOf(store, 'a')).epoch).toBe(epoch)
    expect(after).toEqual(before)
    expect(await handle.result()).toBe('next')
    expect(await effectsOf(store, 'a')).toEqual(kind === 'step' ? [] : ['next'])
  })

  it('lets only the owner claim a saga, mark its events as read and release it', async () => {
    await using opened = await open()
    const { store } = opened
    const order = saga('order', async () => {})
    await (await startRunner(store, [order])).stop()
    const handle = await order.start(store, undefined, { id: 'a' })
    const [row] = await store.read<HeldLease>(sql`select owner, epoch from holdfast_lease`)
    const lease = { owner: row?.owner ?? '', leaseEpoch: BigInt(row?.epoch ?? 0) }
    const former = { ...lease, owner: 'former' }
    const options = {
      known: new Map([['order', order]]),
      shares: new SlotShares(1, new Map()),
      due: [{ name: 'order', count: 1, sinceMs: 0, crashes: 0 }],
      walks: new Map(),
      unblocked: new Set<string>(),
      suspects: [],
      maxCount: 1,
      reserve() {},
    }
    expect(await claimScheduled(store, { ...options, holder: former })).toHaveLength(0)
    expect(await claimScheduled(store, { ...options, holder: lease })).toHaveLength(1)

    await handle.signal('go')
    const unread = () => readEvents(store, ['order'], lease.owner)
    await markRead(store, former, { delivered: await unread(), others: [] })
    expect(await unread()).toHaveLength(1)
    await markRead(store, lease, { delivered: await unread(), others: [] })
    expect(await unread()).toHaveLength(0)

    expect(await release(store, former, ['a'], 'crash')).toBe(0)
    expect(await release(store, lease, ['a'], 'crash')).toBe(1)
  })
})
