/** Runs the module's worker together with the workers that the application has in its providers. */
import { findDueWork } from '../../api/drain/due-work.ts'
import type { Holdfast } from '../../api/holdfast.ts'
import { type DefinedWork, INTERNALS, WORK, type WorkDefinition } from '../../api/internals.ts'
import { nameOf, type Worker } from '../../api/worker.ts'
import { DrainOptions, type WorkerOptions } from '../../api/worker-options.ts'
import { checkArguments } from '../../core/validation/arguments.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { DEFINITIONS } from '../../core/validation/private-keys.ts'
import { type GroupHealth, healthOfParts } from '../../primitives/worker/group.ts'

type OwnWorker = Worker & { readonly [DEFINITIONS]: readonly DefinedWork[] }

export interface ModuleWorkers extends Worker {
  /**
   * Throws if another worker already runs one of the module's definitions, and makes such a worker fail if it
   * starts later. Otherwise, both would run the definition, and together exceed the other worker's limits.
   * @throws CONFIG_INVALID
   */
  refuseOthers(): void
}

/**
 * `found` are the objects in the application's providers. The module's worker gets the definitions that none
 * of the application's own workers runs.
 */
export function combineWorkers(
  hf: Holdfast<unknown>,
  found: readonly object[],
  options: WorkerOptions | undefined,
): ModuleWorkers {
  const owner = hf[INTERNALS]
  const own = found.filter((one): one is OwnWorker => Object.hasOwn(one, DEFINITIONS))
  const taken = new Set(own.flatMap((worker) => worker[DEFINITIONS]))
  const rest = found
    .filter((one): one is WorkDefinition => Object.hasOwn(one, WORK))
    .filter((one) => !taken.has(one[WORK]))
  const main = hf.worker(rest, options) as OwnWorker
  const workers = [main, ...own.filter((worker) => worker[INTERNALS] === owner)]

  function checkStart(worker: object, all: readonly DefinedWork[]): void {
    const shared = worker === main ? [] : all.filter((work) => main[DEFINITIONS].includes(work))
    checkArguments(
      'HoldfastModule',
      ...shared.map(
        (work) =>
          `the module runs ${nameOf(work)}, and so would another worker; ` +
          'create that worker in the constructor of a provider, and keep it in a field',
      ),
    )
  }

  function refuseOthers(): void {
    for (const [worker, all] of owner.startedWork) checkStart(worker, all)
    owner.checkStart = checkStart
  }

  return {
    [INTERNALS]: owner,
    refuseOthers,
    async start() {
      refuseOthers()
      await Promise.all(workers.map((worker) => worker.start()))
    },
    stop: async (limits) => void (await Promise.all(workers.map((worker) => worker.stop(limits)))),
    async drain(limits) {
      const { clock } = owner.store
      const endMs = clock.monotonic() + resolveOptions('worker.drain', DrainOptions, limits).timeoutMs
      const all = workers.flatMap((worker) => worker[DEFINITIONS])
      // Repeat until nothing is due, because a job in one worker can start work for another worker that has
      // already drained.
      for (
        let left = limits;
        ;
        left = { ...limits, timeoutMs: Math.max(1, Math.ceil(endMs - clock.monotonic())) }
      ) {
        const results = await Promise.all(workers.map((worker) => worker.drain(left)))
        if (results.includes(false)) return false
        if (workers.length === 1 || (await findDueWork(owner, all)).parts.size === 0) return true
        if (clock.monotonic() >= endMs) return false
      }
    },
    health: () => (workers.length === 1 ? main.health() : healthOf(workers)),
  }
}

/**
 * Combines the health of all workers. The entries of the application's first worker are named `worker 2: …`,
 * and so on.
 */
function healthOf(workers: readonly Worker[]): GroupHealth {
  const parts = workers.flatMap((worker, index) =>
    Object.entries(worker.health().parts).map(([name, part]) => [
      index === 0 ? name : `worker ${index + 1}: ${name}`,
      part,
    ]),
  )
  return {
    ...healthOfParts(workers.map((worker, index) => [String(index), worker])),
    parts: Object.fromEntries(parts),
  }
}
