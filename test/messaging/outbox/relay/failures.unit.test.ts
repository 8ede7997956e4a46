import { describe, expect, it } from 'vitest'
import type { PublishResult } from '../../../../src/messaging/broker/broker.ts'
import { classifyPublishResults } from '../../../../src/messaging/outbox/relay/failures.ts'
import type { ReadyRow } from '../../../../src/messaging/outbox/relay/relay-statements.ts'

/**
 * Classifies a batch that is written like `'a+ a! b?'`. Each word is one message. Its first character is the
 * key, or `-` for no key. Its second character is the result: `+` stored, `!` refused, `?` unknown.
 */
function classify(text: string): string {
  const parts = text.split(' ')
  const rows = parts.map(
    (part, i) =>
      ({ message_id: `${part[0]}${i}`, message_key: part[0] === '-' ? null : part[0] }) as ReadyRow,
  )
  const kinds: Record<string, PublishResult> = {
    '+': { kind: 'stored' },
    '!': { kind: 'rejected', error: new Error('no') },
    '?': { kind: 'unknown', error: new Error('silence') },
  }
  const results = parts.map((part) => kinds[part[1] as string]).filter((r) => r !== undefined)
  const { stored, refused, unknown } = classifyPublishResults(rows, results)
  const ids = (list: readonly ReadyRow[]) => list.map((row) => row.message_id).join(' ')
  return `${ids(stored)} | ${ids(refused.map((r) => r.row))} | ${unknown?.row.message_id ?? ''}`
}

describe('classifyPublishResults', () => {
  it.each([
    ['lists all stored messages', 'a+ b+ -+', 'a0 b1 -2 |  | '],
    ['ignores the later messages of a key after the broker has rejected one', 'a+ a! a? b+', 'a0 b3 | a1 | '],
    ['reports the first message without a reply', 'a? a? b?', ' |  | a0'],
    ['ignores a missing reply if an earlier message of the same key was rejected', 'a! a? b+', 'b2 | a0 | '],
    ['reports each rejected message that has no key', '-! -! -+', '-2 | -0 -1 | '],
    ['treats a missing result as a missing reply', 'a+ b', 'a0 |  | b1'],
  ])('%s', (_title, text, expected) => {
    expect(classify(text)).toBe(expected)
  })
})
