/**
 * A coordinator process with three modes:
 * - `record`: runs one transaction and prints the failpoints that it passes.
 * - `crash`: leaves one transaction hanging at each given failpoint, then kills itself.
 * - `stop`: suspends itself at one failpoint, and prints the outcome after it is resumed.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { failpoints } from '../../src/api/testing/index.ts'
import { type Addresses, coordinatorOf, move, openStores } from './stores.ts'

const { at, mode, points } = JSON.parse(process.argv[2] as string) as {
  at: Addresses
  mode: 'record' | 'crash' | 'stop'
  points: readonly string[]
}
const print = (line: object): void => void process.stdout.write(`${JSON.stringify(line)}\n`)
const stores = openStores(at)
const twoPhase = coordinatorOf(stores)

if (mode === 'record') {
  await twoPhase.check()
  failpoints.record()
  await move(twoPhase, stores, 'clean')
  print({ hits: [...failpoints.hits().keys()] })
  await twoPhase.close()
  await stores.close()
} else if (mode === 'crash') {
  await twoPhase.check()
  const at = new AsyncLocalStorage<string>()
  for (const point of points) {
    // Block only the transaction that belongs to this failpoint. Other transactions must pass it.
    await new Promise<void>((stuck) => {
      failpoints.arm(point, () => {
        if (at.getStore() !== point) return
        stuck()
        return new Promise(() => {})
      })
      at.run(point, () => void move(twoPhase, stores, point).catch(() => {}))
    })
  }
  process.stdout.write(`${JSON.stringify({ stuck: points })}\n`, () => process.kill(process.pid, 'SIGKILL'))
} else {
  failpoints.arm(points[0] as string, 'stop', { times: 1 })
  try {
    await move(twoPhase, stores, 'stopped')
    print({ ended: 'committed' })
  } catch (error) {
    print({ ended: (error as { code?: string }).code })
  }
  await twoPhase.close()
  await stores.close()
}
