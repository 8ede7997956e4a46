import { expect, it } from 'vitest'
import { claimGroup } from '../../../../src/messaging/broker/store-mark.ts'

const claim = (storeMark: string | undefined, ...found: (string | undefined)[]) =>
  claimGroup({ topic: 'orders', group: 'notify', storeMark }, found)

it.each([
  ['a new group', 'a.0', [], 'a.0'],
  ['a group that a program other than Holdfast has used', 'a.0', [undefined], 'a.0'],
  ['the store that already owns the group', 'a.0', ['a.0', undefined], 'a.0'],
  ['a takeover', 'b.1', ['a.0', 'a.0'], 'b.1'],
  ['an unfinished takeover', 'b.1', ['a.0', 'b.1'], 'b.1'],
  ['a store that was restored to a state from before it took over the group', 'b.0', ['b.1'], 'b.1'],
  ['the first of two stores that start at the same time', 'a.0', ['a.0', 'b.0'], 'a.0'],
  ['a subscriber without a store', undefined, ['a.0'], 'a.0'],
])('the ownership check for consumer groups accepts %s', (_, own, found, stored) => {
  expect(claim(own, ...found)).toBe(stored)
})

it.each([
  ['another store', 'b.0', [undefined, 'a.0'], 'a.0'],
  ['a store whose group another store has taken over', 'a.0', ['a.0', 'b.1'], 'b.1'],
  ['a store whose takeover the original owner has reversed', 'b.1', ['a.2'], 'a.2'],
  ['the second of two stores that start at the same time', 'b.0', ['a.0', 'b.0'], 'a.0'],
])('the ownership check for consumer groups rejects %s', (_, own, found, mark) => {
  expect(() => claim(own, ...found)).toThrow(
    expect.objectContaining({ code: 'GROUP_TAKEN', details: expect.objectContaining({ mark }) }),
  )
})
