import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { codeOf } from '../code-of.ts'
import type { TestKit } from '../test-kit.ts'
import { put, type StoreFixture } from './fixture.ts'

export function describeTimeoutsAndAborts({ describe, it, expect }: TestKit, fixture: StoreFixture): void {
  const ids = (): Promise<string[]> => fixture.ids()

  describe('timeouts and aborts', () => {
    it('rolls back a transaction that times out, and stays usable', async () => {
      const failed = fixture.store.transaction(
        async (tx) => {
          await put(tx, 'a')
          await new Promise((resolve) => tx.signal.addEventListener('abort', resolve))
        },
        { timeoutMs: 50 },
      )
      expect(await failed.catch((e) => e)).toMatchObject({
        code: 'TRANSACTION_TIMEOUT',
        outcome: 'not-applied',
        details: { timeoutMs: 50 },
      })
      await put(fixture.store, 'b')
      expect(await ids()).toEqual(['b'])
    })

    it('rejects without running the callback if the signal is already aborted', async () => {
      const reason = new Error('stop')
      let ran = false
      const work = async (): Promise<void> => {
        ran = true
      }
      const failed = fixture.store.transaction(work, { signal: AbortSignal.abort(reason) })
      expect(await codeOf(failed)).toBe(reason)
      expect(ran).toBe(false)
    })

    it('rolls back, aborts tx.signal and rejects with the reason after an abort', async () => {
      const reason = new Error('stop')
      const abort = new AbortController()
      let seen: unknown
      const failed = fixture.store.transaction(
        async (tx) => {
          await put(tx, 'a')
          tx.signal.addEventListener('abort', () => {
            seen = tx.signal.reason
          })
          abort.abort(reason)
          await new Promise(() => {})
        },
        { signal: abort.signal },
      )
      expect(await codeOf(failed)).toBe(reason)
      expect(seen).toBe(reason)
      expect(await ids()).toEqual([])
    })

    it('an abort ends the wait between two attempts', async () => {
      const reason = new Error('stop')
      const abort = new AbortController()
      let runs = 0
      const failed = fixture.store.transaction(
        async () => {
          if (++runs === 2) queueMicrotask(() => abort.abort(reason))
          throw new HoldfastError('DEADLOCK', undefined, {})
        },
        { signal: abort.signal, retry: { maxAttempts: 1000 } },
      )
      expect([reason, 'DEADLOCK']).toContain(await codeOf(failed))
      expect(runs).toBeLessThan(4)
    })

    it('shares one signal among many transactions without a listener warning', async () => {
      const { signal } = new AbortController()
      const warnings: unknown[] = []
      const listen = (warning: unknown): void => void warnings.push(warning)
      process.on('warning', listen)
      await Promise.all(
        Array.from({ length: 30 }, (_, i) => fixture.store.transaction((tx) => put(tx, `${i}`), { signal })),
      )
      await new Promise(setImmediate)
      process.off('warning', listen)
      expect(warnings).toEqual([])
    })
  })
}
