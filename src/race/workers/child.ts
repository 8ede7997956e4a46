/**
 * The entry point of a worker process. Loads the race on a database clone and runs schedules one at a time.
 */
import { HoldfastError } from '../../core/errors.ts'
import type { RaceBackend } from '../backend.ts'
import { remediesOf } from '../explore.ts'
import { learnNoise } from '../learn-noise.ts'
import { loadRace } from '../load-race.ts'
import { Noise, type Snapshot } from '../noise.ts'
import { openRaceBackend } from '../open-backend.ts'
import { poolOf } from '../pg-control-connection.ts'
import { type Race, type ResolvedOptions, resolveRaceOptions } from '../race.ts'
import { ScheduleRunner } from '../schedule-runner.ts'
import { serializeRaceError } from '../serialize-error.ts'
import { sqliteOf } from '../sqlite/handle.ts'
import { installVirtualGlobals } from '../virtual-globals.ts'
import { exitIfEventLoopBlocks, watchLoading } from '../watchdog.ts'
import type { ComparisonBaseline } from '../work-unit.ts'
import type { FromWorker, Redirect, ToWorker, WorkerStart } from './protocol.ts'
import { type PgClientClass, redirectPg, redirectPgOf, refusedConnection } from './redirect-pg.ts'
import { checkRedirected, redirectSqlite } from './redirect-sqlite.ts'

interface Open {
  readonly race: Race
  readonly options: ResolvedOptions
  readonly backend: RaceBackend
  readonly runner: ScheduleRunner
}

// If a task blocks the event loop, this process kills itself. The parent reports that as RACE_SPINNING.
exitIfEventLoopBlocks(({ message }) => ({ error: `holdfast: ${message}\n`, output: '' }))

let open: Open | undefined
let failed: unknown

// Ctrl-C reaches every process of the terminal. Workers ignore it, because the parent stops them.
for (const signal of ['SIGINT', 'SIGHUP'] as const) process.on(signal, () => {})
process.on('disconnect', () => process.exit(0))

let turn = Promise.resolve()
process.on('message', (message: ToWorker) => {
  turn = turn.then(async () => {
    const answer = await handle(message).catch((error: unknown): FromWorker => {
      failed ??= error
      return { kind: 'failed', error: serializeRaceError(error) }
    })
    if (answer !== undefined) reply(answer)
  })
})

async function handle(message: ToWorker): Promise<FromWorker | undefined> {
  if (message.kind === 'start') {
    open = await begin(message.start)
    return { kind: 'ready' }
  }
  if (open === undefined || failed !== undefined) throw failed
  const { race, options, backend, runner } = open
  switch (message.kind) {
    case 'run':
      return { kind: 'ran', ran: await unlessRefused(runner.run(message.unit)) }
    case 'know':
      runner.know(message.known)
      await checkSerialOutcome(runner, message.known, Object.keys(race.definition.tasks)).catch(
        (error: unknown) => {
          failed = error
        },
      )
      return undefined
    case 'remedies':
      await backend.end()
      return { kind: 'remedies', remedies: await remediesOf(race, message.report, runner.serial, options) }
  }
}

async function begin({ module, race: name, options: given, redirect }: WorkerStart): Promise<Open> {
  // Patch timers, clocks and random functions first, because the race file may save references to them.
  installVirtualGlobals()
  if (redirect.kind === 'pg') redirectPgOf(module, redirect)
  // No error callback is needed here. An error in `setup` is thrown, and each task's thread reports its own
  // errors to the scheduler.
  else redirectSqlite(redirect, module, () => {})
  const race = withClonedStore(
    await watchLoading(module, () => loadRace(module, name), given.spinMs),
    module,
    redirect,
  )
  const options = resolveRaceOptions({ ...race.definition.options, ...given })
  const backend = await unlessRefused(openRaceBackend(race, options))
  const runner = new ScheduleRunner(race, options, backend)
  // A warm-up run opens connections and prepares statements, so that all later runs take the same steps.
  await unlessRefused(
    runner.run({
      kind: 'serial',
      order: Object.keys(race.definition.tasks).map((_, index) => index),
      draw: 0,
    }),
  )
  return { race, options, backend, runner }
}

/**
 * Awaits `work`, and throws if a database connection was refused. Without this check, the tasks could catch
 * the connection error, and the search would pass without testing anything.
 */
async function unlessRefused<T>(work: Promise<T>): Promise<T> {
  const ended = await work.then(
    (value) => ({ value }),
    (error: unknown) => ({ error }),
  )
  const refused = refusedConnection()
  if (refused !== undefined) throw refused
  if ('error' in ended) throw ended.error
  return ended.value
}

/**
 * Returns the race with its store redirected to this worker's clone.
 * @throws RACE_CLONE_FAILED if the store cannot be redirected
 */
function withClonedStore(race: Race, module: string, redirect: Redirect): Race {
  const here = { ...race, definition: { ...race.definition, module } }
  if (redirect.kind === 'pg') {
    redirectPg(poolOf(here).Client as unknown as PgClientClass, redirect)
    return here
  }
  const { store } = race.definition
  const copied =
    typeof store === 'object'
      ? here
      : { ...here, definition: { ...here.definition, store: `sqlite:${redirect.to}` } }
  const sqlite = sqliteOf(copied)?.open()
  if (sqlite === undefined) return copied
  try {
    checkRedirected(sqlite.handle, redirect)
  } finally {
    sqlite.close()
  }
  return copied
}

/**
 * Checks that a serial run has the same outcome on every clone. The outcomes can differ if a task reads the
 * database name, for example. The search would mistake that difference for a race.
 */
async function checkSerialOutcome(
  runner: ScheduleRunner,
  { noise, serial: [first] }: ComparisonBaseline,
  names: readonly string[],
): Promise<void> {
  if (first === undefined) return
  const { snapshot } = await runner.run({ kind: 'serial', order: first.order, draw: 0 })
  const { unexplained } = learnNoise(new Noise(noise), first.snapshot, snapshot as Snapshot, names)
  if (unexplained === undefined) return
  throw new HoldfastError('RACE_SCHEDULE_DIVERGED', {
    step: 0,
    reason: `the same serial order has different outcomes on two clones of the database (${unexplained}): the tasks or setup depend on something other than the rows`,
  })
}

/**
 * Sends a reply to the parent. Falls back to JSON if a value cannot be cloned, such as the result of a custom
 * type parser. Ignores delivery errors, because the parent may have exited.
 */
function reply(answer: FromWorker): void {
  try {
    process.send?.(answer, () => {})
  } catch {
    const plain = JSON.stringify(answer, (_, value) => (typeof value === 'bigint' ? `${value}` : value))
    process.send?.(JSON.parse(plain), () => {})
  }
}
