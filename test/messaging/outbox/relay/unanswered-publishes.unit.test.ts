import { describe, expect, it } from 'vitest'
import {
  limitBatch,
  recordAnswered,
  recordUnanswered,
} from '../../../../src/messaging/outbox/relay/unanswered-publishes.ts'

const rows = (...ids: string[]) => ids.map((message_id) => ({ message_id }))
const noLimit = () => ({ maxBatch: Number.POSITIVE_INFINITY, suspects: new Map() })

describe('publishes to which the broker does not reply', () => {
  it('halves the batch after each missing reply, and doubles it after each success', () => {
    const limit = noLimit()
    const batch = rows('a', 'b', 'c', 'd', 'e')
    expect(limitBatch(limit, batch)).toEqual(batch)
    expect(recordUnanswered(limit, { id: 'a', tried: 5, relayed: 0 })).toBe('pause')
    expect(limitBatch(limit, batch)).toEqual(rows('a', 'b'))
    expect(recordUnanswered(limit, { id: 'a', tried: 2, relayed: 0 })).toBe('pause')
    expect(limitBatch(limit, batch)).toEqual(rows('a'))
    recordAnswered(limit, rows('a'))
    expect(limitBatch(limit, rows('b', 'c', 'd'))).toEqual(rows('b', 'c'))
    for (let i = 0; i < 20; i++) recordAnswered(limit, rows('b'))
    expect(limitBatch(limit, batch)).toEqual(batch)
  })

  it('publishes a message alone if it may have caused a missing reply, until it gets a reply', () => {
    const limit = noLimit()
    recordUnanswered(limit, { id: 'bad', tried: 1, relayed: 0 })
    for (let i = 0; i < 20; i++) recordAnswered(limit, rows('x'))
    expect(limitBatch(limit, rows('a', 'b', 'bad', 'c'))).toEqual(rows('a', 'b'))
    expect(limitBatch(limit, rows('bad', 'c'))).toEqual(rows('bad'))
    recordAnswered(limit, rows('bad'))
    expect(limitBatch(limit, rows('bad', 'c'))).toEqual(rows('bad', 'c'))
  })

  it('does not count a missing reply as an attempt while no other message gets through either', () => {
    const limit = noLimit()
    for (let i = 0; i < 1_000; i++)
      expect(recordUnanswered(limit, { id: `m${i % 3}`, tried: 1, relayed: 7 })).toBe('avoid')
  })

  it('counts a missing reply as an attempt if other messages were published in the meantime', () => {
    const limit = noLimit()
    const verdicts = [1, 2, 3, 3, 4].map((relayed) =>
      recordUnanswered(limit, { id: 'bad', tried: 1, relayed }),
    )
    expect(verdicts).toEqual(['avoid', 'avoid', 'count', 'avoid', 'count'])
  })
})
