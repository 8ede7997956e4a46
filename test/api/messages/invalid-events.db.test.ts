import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { inThisRun, storeKinds } from '#support/stores'
import { freshShop, openShop, record } from './shop.ts'

const cyclic: { self?: unknown } = {}
cyclic.self = cyclic

interface Fields {
  readonly data?: unknown
  readonly key?: unknown
  readonly options?: object
}

const INVALID: [title: string, fields: Fields, code: string, pattern: RegExp][] = [
  ['data of 10 MB', { data: 'x'.repeat(10_000_000) }, 'PAYLOAD_INVALID', /limit is 10485\d\d/],
  ['cyclic data', { data: cyclic }, 'PAYLOAD_INVALID', /contains itself/],
  ['a NUL in the data', { data: { a: ['b\0'] } }, 'PAYLOAD_INVALID', /\$\.a\[0\].*NUL/],
  ['a bigint in the data', { data: { a: 1n } }, 'PAYLOAD_INVALID', /\$\.a: a bigint/],
  [
    'a class instance as the data',
    { data: new (class OrderPlaced {})() },
    'PAYLOAD_INVALID',
    /an instance of OrderPlaced .*; copy its fields into a plain object/,
  ],
  [
    'a Set in the data',
    { data: { a: new Set() } },
    'PAYLOAD_INVALID',
    /\$\.a: .*Set.*; convert it to an array/,
  ],
  ['no data', { data: undefined }, 'PAYLOAD_INVALID', /undefined cannot be encoded as JSON/],
  ['an empty key', { key: '' }, 'CONFIG_INVALID', /^topic.publish: .*must be a non-empty string/],
  ['a numeric key', { key: 5 }, 'CONFIG_INVALID', /^topic.publish: .*must be a non-empty string/],
  ['an unpaired surrogate in the key', { key: '\ud800' }, 'CONFIG_INVALID', /unpaired surrogate/],
  ['an empty id', { options: { id: '' } }, 'CONFIG_INVALID', /^topic.publish: id must be/],
  [
    'an unknown option',
    { options: { delay: 5 } },
    'CONFIG_INVALID',
    /^topic.publish: unknown option "delay"/,
  ],
  [
    'an invalid date',
    { options: { delayMs: new Date('never') } },
    'CONFIG_INVALID',
    /^topic.publish: delayMs must be/,
  ],
  [
    'a delay of NaN',
    { options: { delayMs: Number.NaN } },
    'CONFIG_INVALID',
    /^topic.publish: delayMs must be/,
  ],
  [
    'headers in an array',
    { options: { headers: ['a'] } },
    'CONFIG_INVALID',
    /^topic.publish: headers must be/,
  ],
  [
    'a header that is not a string',
    { options: { headers: { a: 1 } } },
    'PAYLOAD_INVALID',
    /must be a string/,
  ],
  ['a NUL in a header', { options: { headers: { 'a\0': 'b' } } }, 'PAYLOAD_INVALID', /NUL/],
]

describe.each(inThisRun(storeKinds))('topic.publish on %s', (kind) => {
  it('rejects each invalid event, and rolls the transaction back', async () => {
    const { hf, orders, effects } = await freshShop(kind)
    for (const [title, fields, code, pattern] of INVALID) {
      const { data, key, options } = { data: 1, key: 'k', ...fields }
      const topic = hf.topic('any', { events: { e: v.unknown() }, key: () => key as string })
      const publishing = hf.transaction(async (tx) => {
        await orders.publish(tx, 'placed', { id: 'a', n: 1 })
        await topic.publish(tx, 'e', data, options)
      })
      await expect(publishing, title).rejects.toMatchObject({
        code,
        outcome: 'not-applied',
        message: expect.stringMatching(pattern),
      })
    }
    await hf.worker([orders.consumer('c', { placed: (tx) => record(tx, 'placed') })]).drain()
    expect(await effects()).toEqual([])
  })

  it('rejects the transaction of another holdfast()', async () => {
    const { hf, url } = await freshShop(kind)
    const { orders } = openShop(url)
    await expect(
      hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'a', n: 1 })),
    ).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
      message: 'topic.publish: tx belongs to another holdfast()',
    })
  })
})
