import { expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import { type RoundEntry, Rounds } from '../../../src/messaging/broker/kafka/rounds.ts'

const REFUSED = { kind: 'rejected', error: 'no' } as const
const VALUES = [Buffer.alloc(1), Buffer.alloc(300_000)]

it('stores the messages of each key in order and without gaps, whichever batches fail', async () => {
  const message = fc.tuple(fc.constantFrom('a', 'b', null), fc.constantFrom('t', 'u', 't', ''), fc.nat(1))
  const replies = fc.array(fc.constantFrom('store', 'refuse', 'isolate', 'none'))
  await fc.assert(
    fc.property(fc.array(message), replies, (given, script) => {
      const entries = given.map(([key, topic, size]): RoundEntry => {
        const record = { topic, partition: 0, key: null, value: VALUES[size] as Buffer, headers: new Map() }
        return { key, content: topic === '' ? REFUSED : record }
      })
      const rounds = new Rounds(entries)
      const log: RoundEntry[] = []
      let turn = 0
      for (let batches = rounds.next(); batches.length > 0; batches = rounds.next()) {
        for (const batch of batches.reverse()) {
          const reply = script[turn++] ?? 'store'
          if (reply === 'store') log.push(...batch.entries)
          if (reply !== 'none') rounds[reply](batch, REFUSED)
        }
      }
      for (const key of ['a', 'b']) {
        const own = entries.filter((entry) => entry.key === key)
        const stored = log.filter((entry) => entry.key === key).map((entry) => own.indexOf(entry))
        expect(stored).toEqual([...stored.keys()])
        expect(own.map(({ result }) => result?.kind[0] ?? '-').join('')).toMatch(/^s*(r-*)?$/)
      }
    }),
    { numRuns: 1_000 },
  )
})
