import { describe, expect, it } from 'vitest'
import { manualClock } from '#support/manual-clock'
import type { Message } from '../../../src/messaging/broker/broker.ts'
import { directBroker } from '../../../src/messaging/broker/direct/direct-broker.ts'

const message = (id: string): Message => ({
  id,
  topic: 't',
  key: id[0] === '-' ? null : (id[0] ?? null),
  payload: '1',
  headers: {},
  publishedAtMs: 0,
})
const { signal } = new AbortController()

/**
 * Publishes ids such as `'a1 b1 a2'`, whose first letter is the key. Returns one letter per result: s
 * (stored), r (refused) or u (unknown).
 */
async function publish(
  text: string,
  handle: (id: string) => unknown,
  concurrencyPerBatch?: number,
): Promise<string> {
  const broker = directBroker({
    handle: ({ id }) => handle(id),
    ...(concurrencyPerBatch && { concurrencyPerBatch }),
  })
  const results = await broker.publish(text.split(' ').map(message), { signal })
  return results.map((r) => r.kind[0]).join('')
}

describe('directBroker', () => {
  it.each([
    [
      'synchronous',
      (fails: boolean) => {
        if (fails) throw new Error('no')
      },
    ],
    [
      'asynchronous',
      async (fails: boolean) => {
        await new Promise(setImmediate)
        if (fails) throw new Error('no')
      },
    ],
  ])(
    'skips the remaining messages of a key after one fails, with a handler that is %s',
    async (_title, act) => {
      const tried: string[] = []
      const kinds = await publish('a1 b1 a2 -1 a3 b2 -2', (id) => {
        tried.push(id)
        return act(id === 'a2' || id === '-1')
      })
      expect(kinds).toBe('ssrruss')
      expect(tried).not.toContain('a3')
    },
  )

  it('runs at most `concurrencyPerBatch` calls, and at most one per key', async () => {
    let open = 0
    let most = 0
    const kinds = await publish(
      'a1 b1 c1 d1 a2 b2 c2 d2',
      async () => {
        most = Math.max(most, ++open)
        await new Promise(setImmediate)
        open--
      },
      2,
    )
    expect(kinds).toBe('ssssssss')
    expect(most).toBe(2)
  })

  it('rejects a key while its timed-out call is still running, and continues with other keys', async () => {
    const clock = manualClock()
    const seen: string[] = []
    let end = (): void => {}
    let reason: unknown
    const broker = directBroker({
      clock,
      timeoutMs: 1_000,
      handle: ({ id }, context) => {
        seen.push(id)
        if (id !== 'a1' || seen.length > 1) return
        context.signal.addEventListener('abort', () => {
          reason = context.signal.reason
        })
        return new Promise<void>((resolve) => {
          end = resolve
        })
      },
    })
    const send = async (text: string): Promise<string> => {
      const results = await broker.publish(text.split(' ').map(message), { signal })
      return results.map((result) => result.kind[0]).join('')
    }
    const first = send('a1 a2 b1')
    await new Promise(setImmediate)
    await clock.advance(1_000)
    expect(await first).toBe('rus')
    expect(reason).toMatchObject({ code: 'HANDLER_TIMEOUT', outcome: 'unknown' })
    expect(await send('a1 b2')).toBe('rs')
    end()
    await new Promise(setImmediate)
    expect(await send('a1 a2')).toBe('ss')
    expect(seen).toEqual(['a1', 'b1', 'b2', 'a1', 'a2'])
  })

  it('rejects immediately when the signal fires, even if a handler hangs', async () => {
    const aborter = new AbortController()
    const broker = directBroker({ handle: () => new Promise(() => {}) })
    const publishing = broker.publish([message('a1')], { signal: aborter.signal })
    aborter.abort(new Error('stop'))
    await expect(publishing).rejects.toThrow('stop')
  })
})
