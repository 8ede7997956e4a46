import { describe, expect, it } from 'vitest'
import { hfOn } from '#support/on-store'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { createReplica } from '../../../src/api/replica.ts'
import { pnCounter } from '../../../src/replication/crdt/index.ts'
import { COLLECTIONS, type Member, openSite, replace, type Site } from './world.ts'

/** Waits until the clock advances, so that the next write has a later stamp. */
async function nextMillisecond(): Promise<void> {
  const ms = Date.now()
  await until(() => Date.now() > ms, { intervalMs: 1 })
}

/** Delivers the committed changes of each site to the other sites, in the order of the arguments. */
async function exchange(...sites: readonly Site[]): Promise<void> {
  for (const from of sites) {
    for (const message of await from.sent()) {
      for (const to of sites) if (to !== from) await to.receive(message)
    }
  }
}

describe.each(inThisRun(storeKinds))('a replica on %s', (kind) => {
  const open = (id: Member): Promise<Site> => openSite(id, kind)

  it('shows a remote write or deletion after the change has arrived', async () => {
    await using berlin = await open('berlin')
    await using paris = await open('paris')
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'customer', 'c1', { name: 'Ada' }))
    expect((await paris.replica.get('customer', 'c1')).exists).toBe(false)
    await exchange(berlin, paris)
    expect((await paris.replica.get('customer', 'c1')).value).toEqual({ name: 'Ada' })
    await paris.store.transaction((tx) => paris.replica.delete(tx, 'customer', 'c1'))
    await exchange(paris, berlin)
    expect((await berlin.replica.get('customer', 'c1')).exists).toBe(false)
  })

  it('sends nothing if the transaction rolls back', async () => {
    await using berlin = await open('berlin')
    const put = berlin.store.transaction(async (tx) => {
      await berlin.replica.put(tx, 'cart', 'k', ['pear'])
      expect((await berlin.replica.get(tx, 'cart', 'k')).value).toEqual(['pear'])
      throw new Error('no')
    })
    await expect(put).rejects.toThrow('no')
    expect(await berlin.sent()).toEqual([])
    expect((await berlin.replica.get('cart', 'k')).exists).toBe(false)
  })

  it('picks the last of two concurrent writes, and logs both at each store', async () => {
    await using berlin = await open('berlin')
    await using paris = await open('paris')
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'customer', 'c', { name: 'first' }))
    await nextMillisecond()
    await paris.store.transaction((tx) => paris.replica.put(tx, 'customer', 'c', { name: 'second' }))
    await exchange(berlin, paris)
    for (const { replica } of [berlin, paris]) {
      expect((await replica.get('customer', 'c')).value).toEqual({ name: 'second' })
      const [conflict, ...others] = await replica.conflicts()
      expect(others).toEqual([])
      expect(conflict).toMatchObject({
        collection: 'customer',
        key: 'c',
        policy: 'last-writer-wins',
        sides: [
          { replica: 'berlin', value: { name: 'first' } },
          { replica: 'paris', value: { name: 'second' } },
        ],
        decision: { kind: 'value', value: { name: 'second' } },
      })
      expect(await replica.conflict(conflict?.id ?? '')).toEqual(conflict)
    }
    const [one] = await berlin.replica.conflicts()
    const [same] = await paris.replica.conflicts()
    expect(one?.id).toBe(same?.id)
  })

  it('returns concurrent writes as siblings until a write replaces both', async () => {
    await using berlin = await open('berlin')
    await using paris = await open('paris')
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', ['pear']))
    await paris.store.transaction((tx) => paris.replica.put(tx, 'cart', 'k', ['plum']))
    await exchange(berlin, paris)
    const read = await paris.replica.get('cart', 'k')
    expect(read).toMatchObject({ exists: true, values: [['pear'], ['plum']] })
    expect(() => read.value).toThrow('2 concurrent versions')
    const { context } = read
    await paris.store.transaction((tx) => paris.replica.put(tx, 'cart', 'k', ['pear', 'plum'], { context }))
    await exchange(paris, berlin)
    expect((await berlin.replica.get('cart', 'k')).value).toEqual(['pear', 'plum'])
  })

  it('rejects a put that would replace a multi-value record without a context', async () => {
    await using berlin = await open('berlin')
    const put = (item: string) =>
      berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', [item]))
    await put('pear')
    await expect(put('plum')).rejects.toMatchObject({ code: 'REPLICA_STALE_CONTEXT' })
    expect((await berlin.replica.get('cart', 'k')).values).toEqual([['pear']])
  })

  it('rejects an update of a record that has siblings, and keeps all of them', async () => {
    await using berlin = await open('berlin')
    await using paris = await open('paris')
    const add = ({ store, replica }: Site, item: string) =>
      store.transaction((tx) => replica.update(tx, 'cart', 'k', (items = []) => [...items, item]))
    await add(berlin, 'pear')
    await add(paris, 'plum')
    await exchange(berlin, paris)
    await expect(add(paris, 'fig')).rejects.toMatchObject({
      code: 'REPLICA_SIBLINGS',
      details: { collection: 'cart', siblings: 2 },
    })
    const { values, context } = await paris.replica.get('cart', 'k')
    expect(values).toEqual([['pear'], ['plum']])
    await paris.store.transaction((tx) => paris.replica.put(tx, 'cart', 'k', values.flat(), { context }))
    await add(paris, 'fig')
    expect((await paris.replica.get('cart', 'k')).value).toEqual(['pear', 'plum', 'fig'])
  })

  it('adds up concurrent counter updates without logging a conflict', async () => {
    await using berlin = await open('berlin')
    await using paris = await open('paris')
    const add = ({ store, replica }: Site, by: number) =>
      store.transaction((tx) =>
        replica.update(tx, 'stock', 's', (state, writer) => pnCounter.add(state, writer, by)),
      )
    await add(berlin, 5)
    await add(paris, -2)
    await add(berlin, 1)
    await exchange(berlin, paris)
    for (const { replica } of [berlin, paris]) {
      expect(pnCounter.total((await replica.get('stock', 's')).value ?? pnCounter.empty)).toBe(4n)
      expect(await replica.conflicts()).toEqual([])
    }
  })

  // The merge sorts the versions, and the decoder rejects unsorted ones. Either one is enough to prevent a
  // disagreement.
  it('agrees with other replicas even if the merge function is not commutative', async () => {
    await using berlin = await open('berlin')
    await using oslo = await open('oslo')
    await using paris = await open('paris')
    for (const { store, replica, id } of [paris, oslo, berlin]) {
      await store.transaction((tx) => replica.put(tx, 'note', 'n', id))
    }
    const messages = (await Promise.all([paris, oslo, berlin].map((site) => site.sent()))).flat()
    for (const message of messages) await berlin.receive(message)
    for (const message of messages.toReversed()) await paris.receive(message)
    for (const { replica } of [berlin, paris]) {
      expect((await replica.get('note', 'n')).value).toBe('berlin then oslo then paris')
    }
  })

  it('lets a later concurrent deletion win with last-writer-wins, but not with multi-value', async () => {
    await using berlin = await open('berlin')
    await using paris = await open('paris')
    for (const name of ['customer', 'cart'] as const) {
      await berlin.store.transaction((tx) =>
        berlin.replica.put(tx, name, 'x', (name === 'cart' ? [] : { name: 'x' }) as never),
      )
    }
    await exchange(berlin, paris)
    for (const name of ['customer', 'cart'] as const) {
      await replace(berlin, name, 'x', name === 'cart' ? ['kept'] : { name: 'y' })
    }
    await nextMillisecond()
    for (const name of ['customer', 'cart'] as const) {
      await replace(paris, name, 'x')
    }
    await exchange(berlin, paris)
    for (const { replica } of [berlin, paris]) {
      expect((await replica.get('customer', 'x')).exists).toBe(false)
      expect((await replica.get('cart', 'x')).value).toEqual(['kept'])
    }
  })

  it('rejects a stale write or keeps it as a sibling, depending on the collection', async () => {
    await using berlin = await open('berlin')
    const { store, replica } = berlin
    const first = await store.transaction((tx) => replica.put(tx, 'customer', 'c', { name: '1' }))
    const second = await store.transaction((tx) =>
      replica.put(tx, 'customer', 'c', { name: '2' }, { context: first.context }),
    )
    await expect(
      store.transaction((tx) => replica.put(tx, 'customer', 'c', { name: '3' }, { context: first.context })),
    ).rejects.toMatchObject({ code: 'REPLICA_STALE_CONTEXT', outcome: 'not-applied' })
    expect((await replica.get('customer', 'c')).value).toEqual({ name: '2' })
    await store.transaction((tx) =>
      replica.put(tx, 'customer', 'c', { name: '3' }, { context: second.context }),
    )

    const cart = await store.transaction((tx) => replica.put(tx, 'cart', 'k', ['a']))
    for (const item of ['b', 'c']) {
      await store.transaction((tx) => replica.put(tx, 'cart', 'k', [item], { context: cart.context }))
    }
    expect((await replica.get('cart', 'k')).values).toEqual([['b'], ['c']])
    expect((await replica.conflicts({ collection: 'cart' }))[0]?.sides).toHaveLength(2)
  })

  it('throws REPLICA_BEHIND or waits if a context includes writes that have not arrived', async () => {
    await using berlin = await open('berlin')
    await using paris = await open('paris')
    const { context } = await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', ['pear']))
    const behind = { code: 'REPLICA_BEHIND', outcome: 'not-applied' }
    await expect(paris.replica.get('cart', 'k', { atLeast: context })).rejects.toMatchObject(behind)
    await expect(
      paris.store.transaction((tx) => paris.replica.put(tx, 'cart', 'k', ['plum'], { context })),
    ).rejects.toMatchObject(behind)
    const waiting = paris.replica.get('cart', 'k', { atLeast: context, waitTimeoutMs: LONG_WAIT_MS })
    await exchange(berlin, paris)
    expect((await waiting).value).toEqual(['pear'])
    await paris.store.transaction((tx) => paris.replica.put(tx, 'cart', 'k', ['plum'], { context }))
    expect((await paris.replica.get('cart', 'k')).value).toEqual(['plum'])
  })

  it('serializes concurrent updates of one record', async () => {
    await using berlin = await open('berlin')
    const { store, replica } = berlin
    await Promise.all(
      Array.from({ length: 12 }, () =>
        store.transaction((tx) =>
          replica.update(tx, 'stock', 's', (state, writer) => pnCounter.add(state, writer, 1)),
        ),
      ),
    )
    const { value, versions } = await replica.get('stock', 's')
    expect(pnCounter.total(value ?? pnCounter.empty)).toBe(12n)
    expect(versions).toMatchObject([{ replica: 'berlin' }])
  })

  it('rejects a store that already belongs to a replica with another id', async () => {
    await using berlin = await open('berlin')
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', []))
    const other = createReplica(hfOn(berlin.store), {
      id: 'paris',
      members: ['berlin', 'paris'],
      collections: COLLECTIONS,
    })
    await expect(berlin.store.transaction((tx) => other.put(tx, 'cart', 'k', []))).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
    })
  })

  it('rejects malformed messages and future stamps without changing records', async () => {
    await using berlin = await open('berlin')
    await using paris = await open('paris')
    await berlin.store.transaction((tx) => berlin.replica.put(tx, 'cart', 'k', ['pear']))
    const [change] = (await berlin.sent()) as [Record<string, unknown>]
    const state = change.state as { context: unknown; alive: [string, number, { at: string }][] }
    const future = `${(Date.now() + 3_600_000).toString(16).padStart(12, '0')}-0000-berlin`
    const ahead = { ...state, alive: state.alive.map(([r, n, v]) => [r, n, { ...v, at: future }]) }
    for (const [message, code] of [
      [{}, 'PAYLOAD_INVALID'],
      [null, 'PAYLOAD_INVALID'],
      [{ ...change, v: 2 }, 'PAYLOAD_INVALID'],
      [{ ...change, key: '' }, 'PAYLOAD_INVALID'],
      [{ ...change, at: 'yesterday' }, 'PAYLOAD_INVALID'],
      [{ ...change, state: { ...state, context: [] } }, 'PAYLOAD_INVALID'],
      [{ ...change, state: { ...state, alive: [['berlin', 1, {}]] } }, 'PAYLOAD_INVALID'],
      [{ ...change, from: 'rome' }, 'MESSAGE_INVALID'],
      [{ ...change, collection: 'customer', state: ahead }, 'CLOCK_DRIFT'],
    ] as const) {
      await expect(paris.receive(message), JSON.stringify(message)).rejects.toMatchObject({ code })
    }
    expect((await paris.replica.status()).records).toBe(0)
    expect(await paris.receive({ ...change, added: 'later' })).toBe('merged')
    expect(await paris.receive(change)).toBe('known')
  })
})

describe('createReplica', () => {
  it('reports all invalid options in one error', async () => {
    await using opened = await freshStore('sqlite')
    const make = () =>
      createReplica(hfOn(opened.store), {
        id: '',
        members: ['a', 'a'],
        collections: { x: { merge: 'newest', onStale: 'ask', size: 1 } as never },
        maxPayloadBytes: -1,
        maxDriftMs: Number.NaN,
        sett: 'x',
      } as never)
    expect(make).toThrow(
      /x\.size.*sett.*id must.*twice.*must name all.*merge must.*onStale.*maxPayloadBytes.*maxDriftMs/,
    )
  })

  it('rejects non-JSON values, oversized values and undeclared collections', async () => {
    await using berlin = await openSite('berlin')
    const { store, replica } = berlin
    const put = (name: string, value: unknown) =>
      store.transaction((tx) => replica.put(tx, name as 'cart', 'k', value as never))
    await expect(put('cart', [1n])).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
    await expect(put('cart', ['x'.repeat(70_000)])).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
    await expect(put('stock', 5)).rejects.toThrow()
    await expect(put('carts', [])).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    await expect(put('cart', undefined)).rejects.toMatchObject({ code: 'CONFIG_INVALID' })
    await expect(
      store.transaction((tx) => replica.put(tx, 'cart', 'k', [], { context: 'made up' })),
    ).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
    expect((await replica.status()).records).toBe(0)
  })
})
