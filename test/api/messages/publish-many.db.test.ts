import { advance } from 'holdfast/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { type StoreKind, storeKinds } from '#support/stores'

const priced = (data: number, options = {}) => ({ type: 'priced' as const, data, ...options })

async function open(kind: StoreKind, order?: 'commit') {
  const fresh = await freshHoldfast(kind)
  onTestFinished(() => fresh[Symbol.asyncDispose]())
  const { hf } = fresh
  const dishes = hf.topic('dishes', { events: { priced: z.number() }, key: () => 'soup', order })
  const seen: { data: number; id: string; headers: object }[] = []
  const worker = hf.worker([dishes.batchConsumer('menu', (_tx, events) => seen.push(...events))])
  async function handled(): Promise<number[]> {
    await worker.drain()
    return seen.map(({ data }) => data)
  }
  return { hf, dishes, worker, seen, handled }
}

it('matches the data of each event with its type at compile time', async () => {
  const { hf } = await open('sqlite')
  const menu = hf.topic('menu', { events: { priced: z.number(), named: z.string() }, key: () => 'soup' })
  await menu.publishMany(hf, [
    { type: 'priced', data: 1 },
    { type: 'named', data: 'soup' },
  ])
  const mismatched = menu.publishMany(hf, [
    { type: 'priced', data: 1 },
    // @ts-expect-error the data belongs to the other type
    { type: 'named', data: 2 },
  ])
  await expect(mismatched).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
})

describe.each(storeKinds)('publishMany on %s', (kind) => {
  it.each([undefined, 'commit'] as const)(
    'keeps its place among single events (order: %s)',
    async (order) => {
      const { hf, dishes, handled } = await open(kind, order)
      await hf.transaction(async (tx) => {
        await dishes.publish(tx, 'priced', 1)
        await dishes.publishMany(tx, [priced(2), priced(3)])
        expect(await dishes.publishMany(tx, [])).toEqual([])
        await dishes.publish(tx, 'priced', 4)
      })
      expect(await handled()).toEqual([1, 2, 3, 4])
    },
  )

  it('commits by itself with hf, and applies the options of each event', async () => {
    const { hf, dishes, worker, seen, handled } = await open(kind)
    const [, second] = await dishes.publishMany(hf, [
      priced(1, { delayMs: 60_000 }),
      priced(2, { headers: { by: 'ann' } }),
      priced(3, { id: 'third' }),
    ])
    expect(await handled()).toEqual([2, 3])
    expect(seen).toMatchObject([{ id: second?.id, headers: { by: 'ann' } }, { id: 'third' }])
    await advance(worker, 60_000)
    expect(await handled()).toEqual([2, 3, 1])
  })

  it.each([
    ['PAYLOAD_INVALID', priced('two' as never)],
    ['PAYLOAD_INVALID', priced(2, { headers: { by: 7 } })],
    ['CONFIG_INVALID', priced(2, { type: 'prized' })],
    ['CONFIG_INVALID', priced(2, { delay: 5 })],
    ['CONFIG_INVALID', priced(2, { id: 'first' })],
    ['CONFIG_INVALID', null as never],
  ])('throws %s for %j, names its index, and publishes nothing', async (code, invalid) => {
    const { hf, dishes, handled } = await open(kind)
    await hf.transaction(async (tx) => {
      const publishing = async () => dishes.publishMany(tx, [priced(1, { id: 'first' }), invalid])
      await expect(publishing()).rejects.toMatchObject({
        code,
        message: expect.stringContaining('at index 1'),
      })
      await dishes.publishMany(tx, [priced(9, { id: 'first' })])
    })
    expect(await handled()).toEqual([9])
  })

  it('is not repeated by the retry of a job if its events have ids', async () => {
    const { hf, dishes, handled } = await open(kind)
    let attempts = 0
    const reprice = hf.job('reprice', async () => {
      await dishes.publishMany(
        hf,
        ['a', 'b'].map((id) => ({ ...priced(1), id })),
      )
      if (++attempts === 1) throw new Error('interrupted')
    })
    await reprice.start(hf, undefined)
    await hf.worker([reprice]).drain()
    expect([attempts, await handled()]).toEqual([2, [1, 1]])
  })

  it('keeps the order of a list that needs several statements', async () => {
    const { hf } = await open(kind)
    const files = hf.topic('files', { events: { saved: z.string() }, key: () => 'k' })
    const letters = [...'abcdefghijklmnopqrst']
    await files.publishMany(
      hf,
      letters.map((letter) => ({ type: 'saved', data: letter.repeat(1_000_000) })),
    )
    const seen: unknown[] = []
    await hf.worker([files.consumer('index', { saved: (_tx, text) => seen.push(text[0]) })]).drain()
    expect(seen).toEqual(letters)
  })
})
