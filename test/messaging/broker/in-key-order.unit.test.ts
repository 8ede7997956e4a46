import { describe, expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import type { Message, PublishResult } from '../../../src/messaging/broker/broker.ts'
import { publishInKeyOrder } from '../../../src/messaging/broker/in-key-order.ts'

const signal = new AbortController().signal

describe('publishInKeyOrder', () => {
  it('sends the messages of each key in order, across topics, and stops at their first failure', async () => {
    await fc.assert(
      fc.property(
        fc.array(
          fc.record({ key: fc.constantFrom('a', 'b', 'c', null), kind: fc.nat(9), turns: fc.nat(3) }),
          {
            maxLength: 40,
          },
        ),
        fc.integer({ min: 1, max: 5 }),
        async (plan, maxInFlight) => {
          const batch = plan.map(({ key }, i) => message(i, key))
          const sent: number[] = []
          let inFlight = 0
          const results = await publishInKeyOrder(
            batch,
            async (m) => {
              const i = Number(m.id)
              sent.push(i)
              expect(++inFlight).toBeLessThanOrEqual(maxInFlight)
              for (let t = 0; t < (plan[i]?.turns ?? 0); t++) await Promise.resolve()
              inFlight--
              return resultOf(plan[i]?.kind ?? 0)
            },
            { maxInFlight, signal },
          )
          for (const key of ['a', 'b', 'c']) {
            const own = batch.flatMap((m, i) => (m.key === key ? [i] : []))
            const failed = own.findIndex((i) => (plan[i]?.kind ?? 0) < 2)
            const tried = failed < 0 ? own : own.slice(0, failed + 1)
            expect(sent.filter((i) => plan[i]?.key === key)).toEqual(tried)
            expect(own.map((i) => results[i]?.kind)).toEqual(
              own.map((i, at) => (at < tried.length ? resultOf(plan[i]?.kind ?? 0).kind : 'unknown')),
            )
          }
          expect(sent.filter((i) => plan[i]?.key === null).length).toBe(
            plan.filter(({ key }) => key === null).length,
          )
        },
      ),
    )
  })

  it('stops sending when the signal is aborted', async () => {
    const stop = new AbortController()
    let sent = 0
    const results = await publishInKeyOrder(
      [message(0, 'a'), message(1, 'a')],
      async () => {
        sent++
        stop.abort(new Error('stop'))
        return { kind: 'stored' }
      },
      { maxInFlight: 4, signal: stop.signal },
    )
    expect([sent, results.map((r) => r.kind)]).toEqual([1, ['stored', 'unknown']])
  })
})

/** Maps 0 to `rejected`, 1 to `unknown`, and all other numbers to `stored`. */
function resultOf(kind: number): PublishResult {
  if (kind === 0) return { kind: 'rejected', error: new Error('refused') }
  if (kind === 1) return { kind: 'unknown', error: new Error('unknown') }
  return { kind: 'stored' }
}

function message(id: number, key: string | null): Message {
  return { id: String(id), topic: id % 2 ? 't' : 'u', key, payload: '{}', headers: {}, publishedAtMs: 0 }
}
