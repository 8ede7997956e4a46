/**
 * The store loses the commit in which a runner acquired a lease. Another runner then acquires the same lease
 * and gets the same epoch.
 */

import { sql } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { openStoreAt } from '#support/store-at'
import { until } from '#support/wait'
import { WORK } from '../../../src/api/internals.ts'
import { aborted } from '../../../src/core/time/abort.ts'
import type { HeldLease } from '../../../src/primitives/lease/held-lease.ts'
import type { Store } from '../../../src/store/store.ts'
import { claimScheduled } from '../../../src/work/claim/claim.ts'
import { markRead, readEvents } from '../../../src/work/claim/events.ts'
import { release } from '../../../src/work/claim/release.ts'
import { SlotShares } from '../../../src/work/claim/slot-shares.ts'
import type { ResolvedDefinition } from '../../../src/work/definition/definition.ts'
import { note } from '../program.ts'
import { effectsOf, gate, type Hf, journalOf, keepStateAt, startWorker, stores } from '../stores.ts'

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
    const { hf, store, at } = opened
    const [early, late] = [gate(), gate()]
    const orderOf = (on: Hf, who: string, pass: () => Promise<void>) =>
      on.saga('order', async (s) => {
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
    const order = orderOf(hf, 'former', early.pass)
    const handle = await order.start(hf, undefined, { id: 'a' })
    const goBack = await keepStateAt(at)
    await until(() => store.read('select 1'))
    // If the former runner notices the loss after all, it must not get a new lease before the next one has the saga.
    let mayBegin = Promise.resolve()
    const { transaction } = store
    vi.spyOn(store, 'transaction').mockImplementation((...given) =>
      mayBegin.then(() => transaction(...given)),
    )
    using warn = vi.spyOn(console, 'warn')
    await using _former = await startWorker(hf, [order], UNAWARE)
    await early.reached
    mayBegin = late.reached
    const { epoch } = await leaseOf(store, 'a')
    await goBack()
    // A second instance has its own lease loop, like another process.
    await using next = openStoreAt(at)
    await startWorker(next.hf, [orderOf(next.hf, 'next', late.pass)])
    await late.reached
    const before = await journalOf(hf, 'a')
    early.open()
    await until(() => warn.mock.calls.some(([line]) => String(line).includes('dropped a saga from memory')))
    const after = await journalOf(hf, 'a')
    late.open()
    expect((await leaseOf(store, 'a')).epoch).toBe(epoch)
    expect(after).toEqual(before)
    expect(await handle.result()).toBe('next')
    expect(await effectsOf(hf, 'a')).toEqual(kind === 'step' ? [] : ['next'])
  })

  it('lets only the owner claim a saga, mark its events as read and release it', async () => {
    await using opened = await open()
    const { hf, store } = opened
    const order = hf.saga('order', async () => {})
    await (await startWorker(hf, [order])).stop()
    const handle = await order.start(hf, undefined, { id: 'a' })
    const [row] = await store.read<HeldLease>(
      sql`select owner, epoch from holdfast_lease where scope = 'work-runners/members'`,
    )
    const lease = { owner: row?.owner ?? '', leaseEpoch: BigInt(row?.epoch ?? 0) }
    const former = { ...lease, owner: 'former' }
    const options = {
      known: new Map([['order', order[WORK].definition as ResolvedDefinition]]),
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
