import type { Log } from '../../core/diagnostics/log.ts'
import { isPermanent } from '../../core/errors/errors.ts'
import { aborted } from '../../core/time/abort.ts'
import { deferred } from '../../core/time/deferred.ts'
import { KeptLeases } from '../../primitives/lease/keeper-loop.ts'
import { uniqueOwner } from '../../primitives/lease/owner.ts'
import { type Background, BackgroundPart } from '../../primitives/worker/background.ts'
import { runTogether } from '../../primitives/worker/run-together.ts'
import type { Store } from '../../store/store.ts'
import { outboxSource } from '../dead-letters/source.ts'
import { addRelay } from '../local-relays.ts'
import type { WorkerQueue } from './store-queue.ts'

interface MoverOptions {
  readonly outbox: string
  readonly owner?: string | undefined
  readonly ttlMs: number
  readonly log: Log
}

/**
 * Creates the mover, which replaces the relay while messages go through the queue in the database. The actual
 * work happens in the queue's loop.
 *
 * Any process may move messages, so a mover leases no partitions. Its single lease only elects the leader,
 * which is the process that a commit wakes. A mover also registers as a member of the outbox, so that
 * `holdfast status` and workers with a broker can see that it is running. The returned mover has not started
 * yet.
 */
export function createMover(
  store: Store,
  queue: WorkerQueue,
  { outbox, owner, ttlMs, log }: MoverOptions,
): Background {
  const member = {
    scope: outboxSource(outbox),
    owner: uniqueOwner(owner),
    ttlMs,
    drainTimeoutMs: 0,
  }
  const about = {
    name: 'outbox worker',
    fields: { outbox },
    clock: store.clock,
    log,
    drainTimeoutMs: 1_000,
  }
  return new BackgroundPart(about, async (life) => {
    const moving = life.activity('move messages to the queue')
    const failed = deferred<never>()
    const report = (error: unknown): void => {
      if (isPermanent(error)) failed.reject(error)
      else if (error !== undefined) moving.failed(error)
      else if (moving.failures > 0) moving.succeeded()
    }
    const mover = { outbox, report, isLeading: false }
    const loop = queue.setMover(mover)
    const leave = addRelay(store, outbox, loop)
    const lead = (isLeading: boolean) => () => {
      mover.isLeading = isLeading
      if (isLeading) loop.wake()
    }
    const names = loop.isListening && store.dialect.notify !== undefined ? ['mover'] : []
    const leases = { ...member, names, onGained: lead(true), onLost: lead(false) }
    try {
      await runTogether(
        life,
        (inner) => new KeptLeases(inner, store, leases).run(),
        ({ stopping }) => Promise.race([failed.promise, aborted(stopping)]),
      )
    } finally {
      leave()
      queue.setMover(undefined)
    }
  })
}
