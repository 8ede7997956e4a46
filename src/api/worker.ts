import { asBackgroundWork, asOwnWork } from '../core/diagnostics/channels.ts'
import { type Check, checkArguments, isList, show } from '../core/validation/arguments.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import { DEFINITIONS } from '../core/validation/private-keys.ts'
import { resolveDrainTimeoutMs, type StopLimits } from '../primitives/worker/drain.ts'
import type { GroupHealth } from '../primitives/worker/group.ts'
import { closeBrokersLast } from './brokers.ts'
import { type DefinedWork, INTERNALS, type Internals, WORK, type WorkDefinition } from './internals.ts'
import {
  DrainOptions,
  resolveWorkerOptions,
  type WorkerDrainOptions,
  type WorkerOptions,
} from './worker-options.ts'
import { WorkerRun } from './worker-run.ts'

/** Runs a list of definitions, the relay and the periodic cleanup. Create it with `hf.worker`. */
export interface Worker {
  readonly [INTERNALS]: Internals
  /**
   * Starts the work, and resolves when all of it is running. While the database or the broker is unavailable,
   * or the tables are missing, the worker logs the cause and retries, and the promise stays pending. If you
   * stop the worker before that, the promise resolves. A stopped worker can start again.
   * @throws an error that a retry cannot fix, such as CONFIG_INVALID. The worker has then stopped.
   * @example
   * ```ts
   * await hf.worker([checkout, tickets]).start()
   * ```
   */
  start(): Promise<void>
  /**
   * Stops taking new work, and waits up to `drainTimeoutMs` for the work that is running.
   *
   * If a job or a step takes longer, its `signal` aborts, and another worker runs it again. That does not
   * count as a failed attempt. A function that ignores its `signal` keeps running and can overlap that new
   * attempt, so exit the process after the stop.
   *
   * During the wait, other workers take over all work that is not running here. The exception is events: they
   * wait if this worker is still handling another event from the same partition.
   *
   * @example
   * ```ts
   * await worker.stop({ drainTimeoutMs: 60_000 })
   * ```
   */
  stop(options?: {
    /** How long to wait for work in flight. Default 25,000. */
    readonly drainTimeoutMs?: number
  }): Promise<void>
  /**
   * Does all work that is due, deletes expired rows, and then resolves. Use it in tests and serverless
   * functions. If the worker is not running, it starts for this call and stops afterwards. Its leaders do not
   * run then. The `recovery` of a two-phase commit runs one pass.
   *
   * Due work includes the ticks of schedules, and retries and sleeps that end within one second. Work with a
   * longer delay is left for later. Holdfast cannot ask an external broker whether it is empty, so it waits
   * until no event has arrived for `idleMs`.
   *
   * A drain starts only the parts of the worker that have work, so idle consumers and schedules add almost
   * nothing to its cost. The first drain after you add one takes longer, because it registers it.
   *
   * @returns false if due work is left after `timeoutMs`. That work waits for the next worker.
   * @throws SCHEMA_VERSION_MISMATCH if the tables are missing, or the error with which one of the worker's
   *   components has failed
   * @example
   * ```ts
   * await checkout.start(hf, order)
   * await worker.drain()
   * ```
   */
  drain(options?: WorkerDrainOptions): Promise<boolean>
  /**
   * Returns the state of each of the worker's components, such as its relay and consumers, and the worst of
   * these states. Uses no I/O.
   * @example
   * ```ts
   * const isLive = worker.health().state !== 'failed'
   * ```
   */
  health(): GroupHealth
}

/** @throws CONFIG_INVALID with all problems of the list and the options */
export function createWorker(
  owner: Internals,
  definitions: readonly WorkDefinition[],
  given?: WorkerOptions,
): Worker {
  const all = checkDefinitions(owner, definitions)
  const options = resolveWorkerOptions(all, given)
  const createdAt = new Date(owner.store.clock.now())
  let run: WorkerRun | undefined
  /** Serializes drains, so that one drain does not stop the run of another. */
  let drained: Promise<unknown> = Promise.resolve()

  async function begin(isDrain: boolean): Promise<WorkerRun> {
    owner.requireBackground(isDrain ? 'worker.drain' : 'worker.start')
    closeBrokersLast(owner)
    owner.workers.add(stop)
    const previous = run?.stopped
    run = asBackgroundWork(() => new WorkerRun(owner, all, options, isDrain, previous))
    return run
  }

  async function stop(limits?: StopLimits): Promise<void> {
    resolveDrainTimeoutMs('worker.stop', limits, 0)
    const stopping = run
    await stopping?.stop(limits)
    if (run !== stopping) return
    owner.workers.delete(stop)
    owner.startedWork.delete(worker)
  }

  const worker: Worker & { readonly [DEFINITIONS]: readonly DefinedWork[] } = {
    [INTERNALS]: owner,
    [DEFINITIONS]: all,
    async start() {
      owner.checkStart?.(worker, all)
      if (run?.isDrain && run.stopped === undefined) await drained
      const current = run === undefined || run.stopped !== undefined ? await begin(false) : run
      owner.startedWork.set(worker, all)
      await current.ready().catch(async (error: unknown) => {
        await current.stop()
        owner.startedWork.delete(worker)
        throw error
      })
    },
    stop,
    async drain(limits) {
      const resolved = resolveOptions('worker.drain', DrainOptions, limits)
      const poll = (current: WorkerRun) => asOwnWork(() => current.drain(resolved))
      const drain = drained.then(async () => {
        if (run !== undefined && run.stopped === undefined) return poll(run)
        const current = await begin(true)
        let isDrained = false
        try {
          isDrained = await poll(current)
          return isDrained
        } finally {
          await stop(isDrained ? {} : { drainTimeoutMs: 1_000 })
        }
      })
      drained = drain.catch(() => {})
      return drain
    },
    health: () =>
      run?.health() ?? {
        state: 'stopped',
        since: createdAt,
        lastSuccess: undefined,
        lastError: undefined,
        parts: {},
      },
  }
  return worker
}

function checkDefinitions(owner: Internals, definitions: readonly WorkDefinition[]): DefinedWork[] {
  checkArguments('hf.worker', isList('the definitions', definitions))
  const all = Array.from(definitions, (definition) => definition?.[WORK])
  checkArguments(
    'hf.worker',
    ...all.map(
      (work, i) =>
        work !== undefined ||
        `entry ${i} must be a definition such as a job, a consumer or a schedule, got ${show(definitions[i])}`,
    ),
  )
  const names = all.map(nameOf)
  checkArguments(
    'hf.worker',
    ...all.flatMap((work, i): Check[] => [
      work.owner === owner || `${names[i]} belongs to another holdfast()`,
      names.indexOf(names[i] as string) === i ||
        [`${names[i]} is listed twice`, work.part?.howToRename].filter(Boolean).join('; '),
      all.every(
        ({ definition: resolved }) =>
          resolved === work.definition || resolved?.name !== work.definition?.name,
      ) || `the ${work.definition?.kind} name "${work.definition?.name}" is listed twice`,
    ]),
  )
  return all
}

export function nameOf({
  unsubscribed,
  consumer = unsubscribed,
  definition,
  schedule,
  part,
}: DefinedWork): string {
  if (schedule !== undefined) return `schedule "${schedule.name}"`
  if (consumer !== undefined) return `consumer "${consumer.name}" of "${consumer.topic}"`
  return definition === undefined ? `"${part?.name}"` : `${definition.kind} "${definition.name}"`
}
