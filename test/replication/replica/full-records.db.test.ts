import { observedRemoveSet } from 'holdfast/replica'
import { expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { openMember } from './http-member.ts'

const members = ['shop', 'office']

it('warns long before a set is full, and the full set can be split', async () => {
  const set = observedRemoveSet<string>()
  const collections = { guests: { merge: set } }
  const { hf, replica, warnings } = await openMember('sqlite', { id: 'shop', members, collections })
  const addTen = () =>
    replica.update(hf, 'guests', 'all', (all, writer) => {
      const guests = Array.from({ length: 10 }, () => crypto.randomUUID().repeat(25))
      return guests.reduce((state, guest) => set.add(state, writer, guest), all)
    })
  for (let batch = 0; batch < 2; batch++) await addTen()
  expect(warnings).toEqual([expect.stringMatching(/several records.*"collection":"guests"/)])
  await addTen()
  await expect(addTen()).rejects.toMatchObject({ code: 'PAYLOAD_INVALID' })
  expect(warnings).toHaveLength(1)

  await hf.transaction((tx) =>
    replica.update(tx, 'guests', 'all', async (all, writer) => {
      const moved = set.elements(all).slice(0, 15)
      await replica.update(tx, 'guests', 'more', (more, name) =>
        moved.reduce((state, guest) => set.add(state, name, guest), more),
      )
      return moved.reduce((state, guest) => set.remove(state, writer, guest), all)
    }),
  )
  expect(set.elements((await replica.get('guests', 'more')).value ?? set.empty)).toHaveLength(15)
  await addTen()
})

it('also warns about a plain value that updates have grown', async () => {
  const collections = { notes: { merge: 'last-writer-wins' } } as const
  const { hf, replica, warnings } = await openMember('sqlite', { id: 'shop', members, collections })
  const append = () => replica.update(hf, 'notes', 'ada', (notes) => `${notes ?? ''}${'x'.repeat(20_000)}`)
  await append()
  expect(warnings).toEqual([])
  await append()
  await append()
  expect(warnings).toEqual([expect.stringContaining('several records')])
  await expect(append()).rejects.toThrow(/the limit is 65536.*several records/)
})

it.for(storeKinds)(
  'reports a conflict if two puts create the same record concurrently on %s',
  async (kind) => {
    const collections = { cart: { merge: 'multi-value' } } as const
    const { hf, replica, put } = await openMember(kind, { id: 'shop', members, collections })
    const ends = await Promise.allSettled([put('cart', 'ada', 'soup'), put('cart', 'ada', 'salad')])
    const conflict = { code: 'REPLICA_STALE_CONTEXT', message: expect.stringContaining('context of get()') }
    expect(ends.filter(({ status }) => status === 'rejected')).toMatchObject([{ reason: conflict }])
    await expect(hf.transaction((tx) => replica.delete(tx, 'cart', 'ada'))).rejects.toMatchObject(conflict)
    expect((await replica.get('cart', 'ada')).values).toHaveLength(1)
  },
)
