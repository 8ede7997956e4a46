import { expect, it } from 'vitest'
import { claimGroup } from '../../../../src/messaging/broker/store-mark.ts'

const claim = (storeMark: string | undefined, ...found: (string | undefined)[]) =>
  claimGroup({ topic: 'orders', group: 'notify', storeMark }, found)

it.each([
  ['a new group', 'a.0', [], 'a.0'],
  ['the group of another program', 'a.0', [undefined], 'a.0'],
  ['its own group', 'a.0', ['a.0', undefined], 'a.0'],
  ['a takeover', 'b.1', ['a.0', 'a.0'], 'b.1'],
  ['an unfinished takeover', 'b.1', ['a.0', 'b.1'], 'b.1'],
  ['a restore from before its takeover', 'b.0', ['b.1'], 'b.1'],
  ['the first of two simultaneous starts', 'a.0', ['a.0', 'b.0'], 'a.0'],
  ['a subscriber without a store', undefined, ['a.0'], 'a.0'],
])('the ownership check for consumer groups accepts %s', (_, own, found, stored) => {
  expect(claim(own, ...found)).toBe(stored)
})

it.each([
  ['another store', 'b.0', [undefined, 'a.0'], 'a.0'],
  ['a store that was taken over', 'a.0', ['a.0', 'b.1'], 'b.1'],
  ['a store that was taken back', 'b.1', ['a.2'], 'a.2'],
  ['the second of two simultaneous starts', 'b.0', ['a.0', 'b.0'], 'a.0'],
])('the ownership check for consumer groups rejects %s', (_, own, found, mark) => {
  expect(() => claim(own, ...found)).toThrow(
    expect.objectContaining({ code: 'GROUP_TAKEN', details: expect.objectContaining({ mark }) }),
  )
})
