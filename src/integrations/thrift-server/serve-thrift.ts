import { findWork } from '../../admin/actions/named-work.ts'
import { definitionsIn } from '../../api/admin.ts'
import { createIdGenerator } from '../../api/ids.ts'
import { type AnyHoldfast, homeOf, internalsOf } from '../../api/internals.ts'
import { storeLocks } from '../../concurrency/lock/store/store-engine.ts'
import { orAbort } from '../../core/time/abort.ts'
import { systemClock } from '../../core/time/clock.ts'
import { within } from '../../core/time/timer.ts'
import { checkArguments, isCount } from '../../core/validation/arguments.ts'
import type { IdGenerator } from '../../id/permuted-ids.ts'
import {
  acquireLock,
  decodeId,
  health,
  nextIds,
  releaseLock,
  renewLock,
} from '../../primitives/thrift/idl.ts'
import { type Background, background, type Life } from '../../primitives/worker/background.ts'
import { every } from '../../primitives/worker/every.ts'
import { handler } from './handler.ts'
import { listenOnSocket } from './listener.ts'
import { resolveSettings, type ServeThriftOptions } from './options.ts'
import { RemoteLocks } from './remote-locks.ts'
import { workHandlers } from './work-handlers.ts'

/** A running server. `stop` does not release locks, because clients may still be using them. */
export interface ThriftServer extends Background {
  readonly host: string
  readonly port: number
}

const IDS_MAX = 10_000
const PROBE_LIMIT_MS = 5_000

/**
 * Serves jobs, sagas, locks and ids as the service `Holdfast` of holdfast.thrift. Resolves when the server is
 * listening. Its `ready` promise resolves when the database and the lock engine are usable too.
 *
 * Clients receive error codes, but no stack traces or driver errors. Their `health` call needs no token. One
 * call returns at most 10,000 ids. `stop` interrupts waiting calls with `Unavailable`, and leaves locks held.
 * Clients that wait for the same lock queue in the server's memory, so `holdfast locks` shows at most one
 * waiter for each server.
 *
 * @throws CONFIG_INVALID if an option is invalid, `token` is missing, or the port is in use
 * @example
 * ```ts
 * const server = await serveThrift(hf, { port: 9090, token: process.env.HOLDFAST_TOKEN, work: [checkout] })
 * ```
 */
export async function serveThrift(hf: AnyHoldfast, options: ServeThriftOptions): Promise<ThriftServer> {
  const internals = internalsOf('serveThrift', hf)
  const { store } = internals
  const settings = resolveSettings(options, internals.log)
  const definitions = definitionsIn('serveThrift', settings.work)
  if (settings.lockEngine === undefined) internals.requireBackground('serveThrift')
  const { host, log, drainTimeoutMs, lockEngine = storeLocks(homeOf(internals).store) } = settings
  const locks = new RemoteLocks(lockEngine, settings.maxLocks)
  let ownIds: IdGenerator | undefined

  function generator(): IdGenerator {
    if (settings.ids !== undefined) return settings.ids
    ownIds ??= createIdGenerator(hf, { log })
    return ownIds
  }

  async function probe(): Promise<void> {
    await lockEngine.show('health')
    if (definitions.length > 0) await findWork(store, [])
  }

  const listener = await listenOnSocket(settings, [
    // Anyone can call `health` without a token, so it must not query the store.
    handler(health, async () => part.health().state === 'working'),
    ...workHandlers(store, definitions),
    handler(acquireLock, (args, signal) => locks.acquire(args, signal)),
    handler(renewLock, ({ held }) => locks.renew(held)),
    handler(releaseLock, ({ held }) => locks.release(held)),
    handler(nextIds, async ({ count }) => {
      checkArguments('nextIds', isCount('count', count, 1, IDS_MAX))
      const ids = new BigUint64Array(count)
      await generator().fill(ids)
      return [...new BigInt64Array(ids.buffer)]
    }),
    handler(decodeId, async ({ id }) => {
      await generator().ready()
      return generator().decode(BigInt.asUintN(64, id))
    }),
  ])

  const part: Background = background(
    { name: 'Thrift server', clock: systemClock, log, drainTimeoutMs },
    async (life) => {
      try {
        await Promise.all([
          keepProbing(life, 'use the store and the lock engine', probe),
          every(life, { name: 'release expired locks', intervalMs: 250 }, (signal) =>
            orAbort(locks.sweep(signal), signal),
          ),
        ])
      } finally {
        await listener.close(life.aborting)
        if (ownIds !== undefined) await orAbort(ownIds.close(), life.aborting)
        if (settings.lockEngine === undefined) await lockEngine.close()
      }
    },
  )
  internals.workers.add((limits) => part.stop(limits))
  return Object.assign(part, { host, port: listener.port })
}

/** Calls `probe` every second, so that the health of `life` shows whether it succeeds in time. */
export function keepProbing(life: Life, name: string, probe: () => Promise<unknown>): Promise<void> {
  return every(life, { name, intervalMs: 1_000 }, async (signal) => {
    await orAbort(within(life.clock, PROBE_LIMIT_MS, probe()), signal)
    life.started()
  })
}
