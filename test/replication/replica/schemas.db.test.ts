import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { openMember } from './http-member.ts'

const members = ['office', 'shop']
const newest = { merge: 'last-writer-wins' } as const

describe('different schemas', () => {
  it('let a member store and show a record that it cannot read', async () => {
    const open = (id: string, schema: z.ZodType) =>
      openMember('sqlite', { id, members, collections: { order: { ...newest, schema } } })
    const shop = await open('shop', z.object({ table: z.number().optional() }))
    const office = await open('office', z.object({ table: z.number() }))
    for (const key of ['lost', 'old']) await shop.put('order', key, {})
    await shop.put('order', 'valid', { table: 1 })
    await sleep(2) // stamps count milliseconds
    await office.put('order', 'lost', { table: 2 })
    await office.pull(shop)
    expect(await office.replica.status()).toMatchObject({ records: 3, staleMs: expect.any(Number) })
    expect(office.warnings).toEqual([expect.stringMatching(/cannot read.*"old"/)])
    await expect(office.replica.get('order', 'old')).rejects.toThrow('$.table: not given')
    expect((await office.replica.list('order')).records).toMatchObject([
      { key: 'lost', value: { table: 2 } },
      { key: 'old', value: undefined, error: { code: 'PAYLOAD_INVALID' } },
      { key: 'valid', value: { table: 1 } },
    ])
    await office.put('order', 'old', { table: 3 })
    expect((await office.replica.get('order', 'old')).value).toEqual({ table: 3 })
  })
})
