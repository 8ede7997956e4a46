/** Kills, pauses or suspends the coordinator at each of its failpoints. */
import { readdirSync, readFileSync } from 'node:fs'
import { afterEach, describe, expect, it } from 'vitest'
import { startFixture } from '#support/process'
import { isStopped } from '#support/process-killer'
import { until } from '#support/wait'
import { failpoints } from '../../src/api/testing/index.ts'
import { DECIDED, POINTS } from './points.ts'
import { move, moved, openWorld, places, recoverAll, type World } from './world.ts'

afterEach(() => failpoints.reset())

interface Line {
  readonly hits?: string[]
  readonly stuck?: string[]
  readonly ended?: string
}

const PROCESS = new URL('./coordinator-process.ts', import.meta.url)

const start = (world: World, mode: string, points: readonly string[]) =>
  startFixture<Line>(PROCESS, { args: [JSON.stringify({ at: world.at, mode, points })] })

/** The failpoints in the source code, except those of recovery and rollback. */
const inSource = readdirSync(new URL('../../src/two-phase/', import.meta.url))
  .flatMap((file) => [
    ...readFileSync(new URL(`../../src/two-phase/${file}`, import.meta.url), 'utf8').matchAll(
      /(?:failpoint\(|branchFailpoint\(\S+, )'([^']+)'/g,
    ),
  ])
  .map(([, name]) => name as string)
  .filter((name) => !/recover|giving-up/.test(name))

/** The expected state after recovery: only transactions with a commit decision are applied. */
const decided = (points: readonly string[]) => moved(...points.filter((p) => DECIDED.has(p)).sort())

describe('the coordinator is killed', () => {
  it('a successful transaction passes every failpoint', async () => {
    await using world = await openWorld('apart')
    const child = start(world, 'record', [])
    const { hits = [] } = await child.line((line) => line.hits !== undefined)
    expect(hits).toEqual(expect.arrayContaining(POINTS))
    expect(POINTS).toEqual(expect.arrayContaining(inSource))
  })

  // One transaction hangs at each failpoint when the process dies.
  it.each(['apart', 'orders'] as const)(
    'recovery keeps the transaction atomic after a kill at any failpoint (log: %s)',
    async (place) => {
      await using world = await openWorld(place)
      const { signal } = await start(world, 'crash', POINTS).exited
      expect(signal).toBe('SIGKILL')
      await recoverAll(world)
      expect(await world.audit()).toEqual(decided(POINTS))
    },
  )

  // SQLite allows only one writer at a time, so each failpoint needs a separate process.
  it('recovery keeps the transaction atomic after a kill at any failpoint, with SQLite as the last resource', async () => {
    await using world = await openWorld('sqlite')
    for (const point of POINTS) {
      const { signal } = await start(world, 'crash', [point]).exited
      expect(signal, point).toBe('SIGKILL')
    }
    await recoverAll(world)
    expect(await world.audit()).toEqual(decided(POINTS))
  })

  it('recovery finishes all transactions even if it is interrupted repeatedly', async () => {
    await using world = await openWorld('apart')
    await start(world, 'crash', POINTS).exited
    const twoPhase = world.coordinator()
    for (const point of ['listed', 'decided', 'ending']) {
      failpoints.arm(`two-phase.recover.${point}`, 'throw', { times: 1 })
      await twoPhase.recover({ inDoubtTimeoutMs: 0 }).catch(() => {})
    }
    failpoints.reset()
    await recoverAll(world)
    expect(await world.audit()).toEqual(decided(POINTS))
    expect(await twoPhase.decisions()).toEqual([])
  })

  it('concurrent recovery passes finish the same transactions without errors', async () => {
    await using world = await openWorld('apart')
    await start(world, 'crash', POINTS).exited
    await untilRolledBack(world)
    const recoverers = [world.coordinator(), world.coordinator(), world.coordinator()]
    const reports = await Promise.all(recoverers.map((r) => r.recover({ inDoubtTimeoutMs: 0 })))
    expect(reports.flatMap((r) => r.pending)).toEqual([])
    expect(await world.audit()).toEqual(decided(POINTS))
  })

  it('recovery does not abort a transaction younger than inDoubtTimeoutMs', async () => {
    await using world = await openWorld('apart')
    await start(world, 'crash', ['two-phase.prepared', 'two-phase.decided']).exited
    const twoPhase = world.coordinator()
    expect(await twoPhase.recover({ inDoubtTimeoutMs: 600_000 })).toMatchObject({
      committed: 2,
      rolledBack: 0,
      waiting: 2,
    })
    expect(await twoPhase.recover({ inDoubtTimeoutMs: 0 })).toMatchObject({
      committed: 0,
      rolledBack: 2,
      waiting: 0,
    })
    expect(await world.audit()).toEqual(moved('two-phase.decided'))
  })
})

describe('the coordinator is paused while recovery runs', () => {
  it.each(places)(
    'the coordinator cannot commit a transaction that recovery has aborted (log: %s)',
    async (place) => {
      await using world = await openWorld(place)
      const twoPhase = world.coordinator()
      const recoverer = world.coordinator()
      await twoPhase.check()
      const there: string[] = []
      for (const point of POINTS) {
        const armed = failpoints.arm(point, 'pause', { times: 1 })
        const moving = move(twoPhase, world, point).then(
          () => 'committed',
          (error) => error as { code: string; outcome: string },
        )
        await armed.reached
        // The paused coordinator may hold a lock in the log, so use a short timeout unless the abort must succeed.
        const timeoutMs = point === 'two-phase.prepared' && place !== 'sqlite' ? 30_000 : 300
        await recoverer.recover({ inDoubtTimeoutMs: 0, timeoutMs }).catch(() => {})
        armed.disarm()
        const ended = await moving
        if (ended === 'committed') there.push(point)
        else
          expect(ended, point).toMatchObject({
            code: 'TWO_PHASE_ABORTED',
            outcome: 'not-applied',
            details: { reason: 'recovery' },
          })
        await recoverer.recover({ inDoubtTimeoutMs: 0 })
        expect(await world.audit(), point).toEqual(moved(...[...there].sort()))
      }
      // Transactions that were decided before the pause are committed. Recovery has aborted the prepared,
      // undecided transaction, except on SQLite, where the coordinator held the log's lock.
      expect(there).toEqual(expect.arrayContaining([...DECIDED]))
      expect(there).not.toContain(place === 'sqlite' ? '' : 'two-phase.prepared')
    },
    60_000,
  )

  it.each([
    ['two-phase.prepared', 'TWO_PHASE_ABORTED', []],
    ['two-phase.decided', 'committed', ['stopped']],
  ] as const)(
    'the coordinator reports the same outcome as recovery after SIGSTOP at %s',
    async (point, ended, ids) => {
      await using world = await openWorld('apart')
      const child = start(world, 'stop', [point])
      await until(() => isStopped(child.pid), { intervalMs: 50 })
      const twoPhase = world.coordinator()
      expect(await twoPhase.recover({ inDoubtTimeoutMs: 0 })).toMatchObject({ pending: [], waiting: 0 })
      expect(await world.audit()).toEqual(moved(...ids))
      child.thaw()
      expect(await child.line((line) => line.ended !== undefined)).toEqual({ ended })
      await child.exited
      expect(await world.audit()).toEqual(moved(...ids))
    },
  )
})

async function untilRolledBack(world: World): Promise<void> {
  await until(
    async () => {
      const rows = await world.payments.query(
        "select 1 from pg_stat_activity where datname = current_database() and state = 'idle in transaction'",
      )
      return rows.length === 0
    },
    { what: 'the server to notice that the coordinator is gone' },
  )
}
