import { describe, expect, it } from 'vitest'
import { UnansweredPublishes } from '../../src/outbox/unanswered-publishes.ts'

const rows = (...ids: string[]) => ids.map((message_id) => ({ message_id }))

describe('UnansweredPublishes', () => {
  it('halves the batch after each missing reply, and doubles it after each success', () => {
    const replies = new UnansweredPublishes()
    const batch = rows('a', 'b', 'c', 'd', 'e')
    expect(replies.limit(batch)).toEqual(batch)
    expect(replies.unanswered({ id: 'a', tried: 5, relayed: 0 })).toBe('pause')
    expect(replies.limit(batch)).toEqual(rows('a', 'b'))
    expect(replies.unanswered({ id: 'a', tried: 2, relayed: 0 })).toBe('pause')
    expect(replies.limit(batch)).toEqual(rows('a'))
    replies.answered(rows('a'))
    expect(replies.limit(rows('b', 'c', 'd'))).toEqual(rows('b', 'c'))
    for (let i = 0; i < 20; i++) replies.answered(rows('b'))
    expect(replies.limit(batch)).toEqual(batch)
  })

  it('publishes a message alone if it may have caused a missing reply, until it gets a reply', () => {
    const replies = new UnansweredPublishes()
    replies.unanswered({ id: 'bad', tried: 1, relayed: 0 })
    for (let i = 0; i < 20; i++) replies.answered(rows('x'))
    expect(replies.limit(rows('a', 'b', 'bad', 'c'))).toEqual(rows('a', 'b'))
    expect(replies.limit(rows('bad', 'c'))).toEqual(rows('bad'))
    replies.answered(rows('bad'))
    expect(replies.limit(rows('bad', 'c'))).toEqual(rows('bad', 'c'))
  })

  it('never counts an attempt while no other message is published', () => {
    const replies = new UnansweredPublishes()
    for (let i = 0; i < 1_000; i++)
      expect(replies.unanswered({ id: `m${i % 3}`, tried: 1, relayed: 7 })).toBe('avoid')
  })

  it('counts an attempt if other messages were published since the previous attempt', () => {
    const replies = new UnansweredPublishes()
    const verdicts = [1, 2, 3, 3, 4].map((relayed) => replies.unanswered({ id: 'bad', tried: 1, relayed }))
    expect(verdicts).toEqual(['avoid', 'avoid', 'count', 'avoid', 'count'])
  })
})
