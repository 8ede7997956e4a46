import { consoleLog } from '../../core/diagnostics/log.ts'
import { isPermanent } from '../../core/errors/errors.ts'
import { aborted, anySignal, orAbort } from '../../core/time/abort.ts'
import { systemClock } from '../../core/time/clock.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { type INTERNALS, SHARDS } from '../../core/validation/private-keys.ts'
import { type Background, background } from '../../primitives/worker/background.ts'
import { resolveDrainTimeoutMs } from '../../primitives/worker/drain.ts'
import { healthOfParts } from '../../primitives/worker/group.ts'
import type { Worker } from '../worker.ts'
import { DrainOptions, type WorkerOptions } from '../worker-options.ts'
import { workOf } from './shard-work.ts'
import type { Member, StoreSet } from './store-set.ts'

/**
 * One worker for all stores, with the methods of `hf.worker`. A store that is down delays only its own work:
 * `start` does not wait for it, `drain` returns false, and `health` shows it under its name.
 */
export interface ShardsWorker extends Omit<Worker, typeof INTERNALS> {
  readonly [SHARDS]: StoreSet
}

/** After one store has started, `start` waits this long for the others. */
const STRAGGLER_MS = 3_000

export function createShardsWorker(set: StoreSet, options: WorkerOptions | undefined): ShardsWorker {
  const workers = new Map<Member, Worker>()
  /** Each part checks a store and then starts its worker. The part without a name finds the stores. */
  const parts = new Map<string, Background>()
  const since = new Date(systemClock.now())

  function workerOf(member: Member): Worker {
    const worker = workers.get(member) ?? member.hf.worker(workOf(set, member), options)
    workers.set(member, worker)
    return worker
  }

  function launch(member?: Member): Background {
    const { name = '', internals: { log = consoleLog } = {} } = member ?? {}
    const settings = {
      name: member ? `store "${name}"` : 'search for stores',
      clock: systemClock,
      log,
      drainTimeoutMs: 0,
    }
    const part =
      parts.get(name) ??
      background(settings, async ({ stopping, started }) => {
        await orAbort<unknown>(member ? set.verify(member) : set.open(), stopping)
        stopping.throwIfAborted()
        if (member) await orAbort(workerOf(member).start(), stopping)
        else for (const found of set.members.values()) launch(found)
        started()
        await aborted(stopping)
      })
    parts.set(name, part)
    return part
  }

  async function stop(limits?: { readonly drainTimeoutMs?: number }): Promise<void> {
    resolveDrainTimeoutMs('worker.stop', limits, 0)
    set.onAdded.delete(launch)
    set.closers.delete(stop)
    const stopping = [...parts.values()].map((part) => part.stop())
    parts.clear()
    await Promise.all([...stopping, ...[...workers.values()].map((worker) => worker.stop(limits))])
  }

  // A mistake in the list is reported at once, as by hf.worker.
  for (const member of set.members.values()) workerOf(member)
  return {
    [SHARDS]: set,
    async start() {
      set.onAdded.add(launch)
      set.closers.add(stop)
      const startOf = (part: Background) => part.ready.catch(() => part.done)
      const waited = new AbortController()
      try {
        await startOf(launch())
        const starts = [...parts].flatMap(([name, part]) => (name === '' ? [] : startOf(part)))
        await Promise.race([
          Promise.all(starts),
          Promise.race(starts).then(() => systemClock.sleep(STRAGGLER_MS, waited.signal)),
        ])
      } catch (error) {
        await stop()
        throw error
      } finally {
        waited.abort()
      }
    },
    stop,
    async drain(limits) {
      const { timeoutMs, signal } = resolveOptions('worker.drain', DrainOptions, limits)
      const late = anySignal(AbortSignal.timeout(Math.ceil(timeoutMs)), signal)
      await orAbort(set.open(), late)
      const drains = set.inOrder().map((member) =>
        orAbort(set.verify(member), late).then(
          () => workerOf(member).drain(limits),
          (error: { code?: string }) => {
            if (signal?.aborted || isPermanent(error) || error.code === 'SCHEMA_REVISION') throw error
            member.internals.log.warn('could not drain a store', { store: member.name, error })
            return false
          },
        ),
      )
      await Promise.allSettled(drains)
      return !(await Promise.all(drains)).includes(false)
    },
    health() {
      if (parts.size === 0)
        return { state: 'stopped', since, lastSuccess: undefined, lastError: undefined, parts: {} }
      const named = [...parts].filter(([name]) => name !== '' || parts.size === 1)
      return healthOfParts(
        named.map(([name, part]) => {
          const worker = workers.get(set.members.get(name) as Member)
          return [name || 'stores', worker && worker.health().state !== 'stopped' ? worker : part]
        }),
      )
    },
  }
}
