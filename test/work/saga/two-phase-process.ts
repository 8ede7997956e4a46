/**
 * A child process that runs two-phase sagas and then fails. In mode `crash`, it blocks one saga at each
 * failpoint and then kills itself. In mode `stop`, it pauses itself at one failpoint.
 */
import { failpoints } from 'holdfast/internal/testing'
import type { Addresses } from '../../two-phase/stores.ts'
import { startWorker } from '../stores.ts'
import { moveSaga, openTwoPhase, running } from './two-phase-saga.ts'

const { at, mode, points } = JSON.parse(process.argv[2] as string) as {
  at: Addresses
  mode: 'crash' | 'stop'
  points: readonly string[]
}
const print = (line: object): void => void process.stdout.write(`${JSON.stringify(line)}\n`)
/** Makes PostgreSQL end the open transactions of a paused process after 2 s, as the documentation advises. */
const bounded = (url: string): string =>
  url.startsWith('postgres') ? `${url}?options=-c%20idle_in_transaction_session_timeout%3D2000` : url

const world = openTwoPhase({
  ...at,
  orders: bounded(at.orders),
  payments: bounded(at.payments),
  log: bounded(at.log),
})
await world.twoPhase.check()
const definition = moveSaga(world)
if (mode === 'stop') failpoints.arm(points[0] as string, 'stop', { times: 1 })
const worker = await startWorker(world.orders, [definition], { ttlMs: 1_500, concurrency: points.length })
if (mode === 'stop') {
  const handle = await definition.start(world.orders, { fails: false }, { id: 'stopped' })
  await handle.result()
  await worker.stop()
  print({ ended: true })
  process.exit(0)
} else {
  for (const point of points) {
    const stuck = new Promise<void>((resolve) => {
      failpoints.arm(point, () => {
        if (running.getStore() !== point) return
        resolve()
        return new Promise(() => {})
      })
    })
    await running.run(point, () =>
      definition.start(world.orders, { fails: point.length % 2 === 1 }, { id: point }),
    )
    await stuck
  }
  process.stdout.write(`${JSON.stringify({ stuck: points })}\n`, () => process.kill(process.pid, 'SIGKILL'))
}
