/**
 * Runs random saga programs with kills, pauses, outages, joining runners and duplicate signals, then audits the
 * participants' tables. `HOLDFAST_SAGA_PROGRAMS` sets the number of programs (default 20), and `HOLDFAST_TEST_SEED` sets the first
 * seed. Each failure reports the seed of its program.
 */

import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { keepState } from '#support/go-back'
import { endLeases } from '#support/leases'
import { startFixture } from '#support/process'
import { isStopped } from '#support/process-killer'
import { SEED } from '#support/random/cases'
import { storeOf } from '#support/store-at'
import { until } from '#support/wait'
import { readUnsettled } from '../../src/admin/queries/work-in-flight.ts'
import { seededRandom } from '../../src/api/testing/index.ts'
import { sql } from '../../src/store/sql/sql.ts'
import { auditProgram, withoutCompensation } from './audit.ts'
import { checkTrace } from './model/trace.ts'
import {
  createProgramTables,
  type HurriedProgram,
  idOf,
  makeHurriedProgram,
  type ProgramStores,
  signalsOf,
  skipOpenCalls,
  stepsOf,
  toSaga,
} from './program.ts'
import { isPostgres, openPrograms, type ProgramAddresses } from './program-stores.ts'
import type { RunnerSettings } from './runner-process.ts'
import { storedSaga } from './stores.ts'
import { readTrace, recordTrace } from './trace.ts'

const PROCESS = new URL('./runner-process.ts', import.meta.url)
const PROGRAMS = Number(process.env.HOLDFAST_SAGA_PROGRAMS ?? 20)
const PROGRAMS_PER_ROUND = 125

/** The failpoints at which a process is killed, or paused until its leases expire. */
const FAILPOINTS = [
  'work.journal.before',
  'work.journal.after',
  'work.step.before',
  'work.step.after',
  'work.step.recorded',
  'work.turn',
  'work.compensated',
  'work.claimed',
  'work.takeover',
  'participant.recorded',
  'participant.worked',
  'store.commit.before',
  'store.commit.after',
]

/** Additional failpoints for programs with two-phase steps. */
const TWO_PHASE_FAILPOINTS = [
  'two-phase.worked',
  'store.prepare.before',
  'store.prepare.after',
  'two-phase.prepared',
  'two-phase.deciding',
  'two-phase.decided',
  'two-phase.committing',
]

/** `own` holds the journal, and `other` is a participant. Two-phase steps need `other` to be PostgreSQL. */
const worlds = [
  { name: 'sqlite', own: 'sqlite', other: 'sqlite' },
  { name: 'postgres', own: 'postgres', other: 'postgres' },
  { name: 'sqlite, with participants on postgres', own: 'sqlite', other: 'postgres' },
] as const

describe.each(worlds)('random programs on $name', ({ own, other }) => {
  const twoPhase = other === 'postgres'

  it.for([
    { faults: 'kills, pauses and a deploy', count: PROGRAMS, runRound: runWithKills },
    { faults: 'a restore', count: Math.max(30, Math.ceil(PROGRAMS / 5)), runRound: runWithRestore },
  ])(
    `$count programs from seed ${SEED} apply each effect exactly once or compensate it, despite $faults`,
    {
      timeout: 240_000 + PROGRAMS * 1_500,
    },
    async ({ count, runRound }) => {
      const random = seededRandom(SEED)
      for (let done = 0; done < count; done += PROGRAMS_PER_ROUND) {
        const programs = Array.from({ length: Math.min(PROGRAMS_PER_ROUND, count - done) }, (_, i) =>
          makeHurriedProgram(SEED + done + i, { twoPhase }),
        )
        await using first = await freshHoldfast(own)
        await using second = await freshHoldfast(other)
        for (const { hf } of [first, second]) await createProgramTables(hf)
        await recordTrace(first.hf)
        const at = { own: first.url, other: second.url }
        const opened = openPrograms(at)
        await runRound({ random, programs, at, stores: opened }).finally(() => opened.close())
      }
    },
  )
})

interface Round {
  readonly random: () => number
  readonly programs: readonly HurriedProgram[]
  readonly at: ProgramAddresses
  readonly stores: ProgramStores
}

/** Restores the journal's store to an earlier state while a runner is working, then starts more programs. */
async function runWithRestore({ random, programs, at, stores }: Round): Promise<void> {
  const { own } = stores
  const start = async (program: HurriedProgram): Promise<void> => {
    const handle = await toSaga(stores).start(own, program.seed, { id: idOf(program) })
    for (const signal of signalsOf(program)) await handle.signal(signal, 1)
  }
  const before = programs.filter((program) => program.seed % 4 !== 0 && hasOnePath(program))
  const after = programs.filter((program) => !before.includes(program))
  for (const program of before) await start(program)
  const runner = launch(at, { version: 1 })
  await runner.line((line) => line.ready, { intervalMs: 1 })
  const progress = async (): Promise<void> => {
    const events = async () => (await storeOf(own).read('select 1 from trace')).length
    const wanted = (await events()) + 1 + random() * before.length * 2
    await until(async () => (await events()) >= wanted || hasEnded(stores), { intervalMs: 1 })
  }
  await progress()
  const goBack = await keepState(at.own)
  await progress()
  await goBack()
  await until(() => storeOf(own).read('select 1'))
  for (const program of after) await start(program)
  await untilEnded(stores, programs)
  await untilSettled(stores)
  await runner.kill()
  // An attempt that was in flight during the restore has no row in the trace.
  expect([
    ...(await problemsOf(before, stores, { isTraced: false })),
    ...(await problemsOf(after, stores)),
  ]).toEqual([])
}

/**
 * True if the program makes the same calls in every run. Also excludes two-phase steps, because their
 * decision log must never lose commits.
 */
function hasOnePath({ nodes }: HurriedProgram): boolean {
  return nodes.every(
    (node) =>
      node.kind !== 'race' &&
      stepsOf(node).every(
        ({ kind, fails }) => kind !== 'both' && !('branches' in node && fails === 'refused'),
      ),
  )
}

async function runWithKills({ random, programs, at, stores }: Round): Promise<void> {
  const { own, twoPhase } = stores
  const definition = toSaga(stores)
  for (const program of programs) await definition.start(own, program.seed, { id: idOf(program) })
  const sendEvents = async (): Promise<void> => {
    for (const program of programs) {
      const handle = definition.get(idOf(program))
      // Send each signal twice with the same id, as a broker might.
      for (const signal of signalsOf(program)) {
        await handle.signal(signal, 1, { id: signal })
        await handle.signal(signal, 1, { id: signal })
      }
      if (program.seed % 11 === 0) await handle.cancel()
    }
  }
  // Each of these processes is killed at a failpoint, or paused there until its leases expire.
  const processCount = PROGRAMS < 100 ? 2 : 4
  const frozen: ReturnType<typeof launch>[] = []
  const points = twoPhase === undefined ? FAILPOINTS : [...FAILPOINTS, ...TWO_PHASE_FAILPOINTS]
  for (let i = 0; i < processCount; i++) {
    const point = points[Math.floor(random() * points.length)]
    const hit = 1 + Math.floor(random() * 12)
    // Never pause a process on SQLite, because a paused writer keeps the file locked.
    const action = isPostgres(at.own) && i % 2 === 1 ? 'stop' : 'kill'
    // A paused process must also see on its own clock that its lease has expired, so that lease is short.
    const lease = action === 'kill' ? { owner: 'killed' } : { ttlMs: 2_000 }
    const child = launch(at, { version: 1, failpoint: `${point}=${action}@${hit}`, ...lease })
    // The process may reach its failpoint before it is ready.
    let hasExited = false
    void child.exited.then(() => {
      hasExited = true
    })
    await until(() => child.lines.length > 0 || hasExited || isStopped(child.pid), { intervalMs: 50 })
    if (i === 1) await sendEvents()
    await Promise.race([child.exited, lifetime(300 + random() * 500)])
    if (action === 'kill') {
      await child.kill()
      await endLeases(own, { owner: 'killed' })
    } else {
      child.freeze()
      frozen.push(child)
    }
  }
  await lifetime(random() * 500) // an outage, during which timers become due
  // The last processes run the new version of the code.
  const last = launch(at, { version: 2 })
  const joining = lifetime(random() * 500).then(() => launch(at, { version: 2 }))
  await last.line((line) => line.ready)
  await (await joining).line((line) => line.ready)
  await sendEvents()
  await untilEnded(stores, programs)
  // Resume the paused processes after all sagas have ended. They must not change anything.
  for (const child of frozen) child.thaw()
  if (frozen.length > 0) await lifetime(500)
  for (const child of frozen) await child.kill()
  await untilSettled(stores)
  await Promise.all([last.kill(), (await joining).kill()])
  expect(await problemsOf(programs, stores)).toEqual([])
  expect(await readUnsettled(storeOf(own))).toEqual([])
}

function launch(at: ProgramAddresses, settings: RunnerSettings) {
  return startFixture<{ ready: boolean }>(PROCESS, { args: [JSON.stringify({ ...at, ...settings })] })
}

async function untilEnded(stores: ProgramStores, programs: readonly HurriedProgram[]): Promise<void> {
  await until(async () => (await hasEnded(stores)) && (await skipOpenCalls(stores.own, programs)) === 0, {
    intervalMs: 50,
    what: 'the programs to end',
  })
}

async function hasEnded(stores: ProgramStores): Promise<boolean> {
  const own = storeOf(stores.own)
  const rows = await own.read(
    sql`select 1 from ${own.table('work')} where ended_at_ms is null and state <> 'stuck' limit 1`,
  )
  return rows.length === 0
}

async function untilSettled({ twoPhase }: ProgramStores): Promise<void> {
  if (twoPhase === undefined) return
  await until(async () => (await twoPhase.prepared()).branches.length === 0, {
    intervalMs: 50,
    what: 'recovery to resolve the prepared transactions',
  })
}

function areConcurrent({ nodes }: HurriedProgram, ...steps: string[]): boolean {
  return nodes.some((node) => {
    if (node.kind === 'floating') return steps.includes(node.step.name)
    if (node.kind !== 'native') return false
    const [a, b] = steps.map((step) =>
      node.branches.findIndex((branch) => branch.some(({ name }) => name === step)),
    )
    return a !== b && a !== -1 && b !== -1
  })
}

async function problemsOf(
  programs: readonly HurriedProgram[],
  stores: ProgramStores,
  { isTraced = true } = {},
): Promise<string[]> {
  const [own, other] = [storeOf(stores.own), storeOf(stores.other)]
  const problems: string[] = []
  for (const program of programs) {
    const id = idOf(program)
    const { state, reason, entries } = await storedSaga(stores.own, id)
    const effects: string[] = []
    for (const store of [own, other]) {
      const rows = await store.query<{ what: string }>(sql`select what from effects where saga = ${id}`)
      effects.push(...rows.map((row) => row.what))
    }
    const found = [
      ...auditProgram(program, { state, entries, effects }),
      ...checkTrace(
        isTraced ? await readTrace(own, id) : [],
        (step) => !withoutCompensation(program).has(step.slice(step.lastIndexOf('/') + 1)),
        (a, b) => areConcurrent(program, a, b),
      ),
    ]
    for (const problem of found) problems.push(`seed ${program.seed}: ${problem} (${reason})`)
  }
  return problems
}

/**
 * Lets a process run for a fixed time. The delay is part of the fault schedule, not a wait for a condition.
 */
function lifetime(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms))
}
