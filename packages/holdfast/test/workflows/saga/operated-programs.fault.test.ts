/**
 * Runs random saga programs through outages, while an operator retries, forks, skips and compensates them. No
 * effect may exist twice, unless the preview of an action has named it. See programs.fault.test.ts for the variables.
 */

import { silentLog } from 'holdfast'
import type { ActionRequest } from 'holdfast/admin'
import { expect, it } from 'vitest'
import { twoPhaseOn } from '../../../../../test/support/on-store.ts'
import { until } from '../../../../../test/support/wait.ts'
import { seededRandom } from '../../../src/api/testing/index.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { adminOf } from '../../admin/on-store.ts'
import {
  idOf,
  makeProgram,
  type Program,
  type ProgramStores,
  signalsOf,
  stepsOf,
  toChild,
  toSaga,
} from './program.ts'
import { journalOf, startRunner, stores } from './stores.ts'
import { recordTrace } from './trace.ts'

const PROGRAMS = Number(process.env.HOLDFAST_SAGA_PROGRAMS ?? 60)
const SEED = Number(process.env.HOLDFAST_SAGA_SEED ?? Math.floor(Math.random() * 1e9))
const PROGRAMS_PER_ROUND = 250
const TOGETHER = 20

it.for(stores)(
  `${PROGRAMS} programs from seed ${SEED} repeat no effect unannounced, on $name`,
  { timeout: 240_000 + PROGRAMS * 1_500 },
  async ({ name, open }) => {
    for (let next = 0; next < PROGRAMS; ) {
      await using first = await open()
      const [own, other] = [first.store, (await first.second()).store]
      for (const store of [own, other]) {
        if (name === 'postgres') await store.execute('alter table effects add column rowid serial')
        await store.execute('create table calls (call_key text primary key)')
        await store.execute('create table tally (saga text primary key, n integer not null)')
      }
      await recordTrace(own)
      const down = new Map<string, string | undefined>()
      const twoPhase = name === 'postgres' ? twoPhaseOn(own, { participants: { own, other } }) : undefined
      const world: ProgramStores = { own, other, twoPhase, isDown: (id, step) => down.get(id) === step }
      await using _ = await startRunner(own, [toSaga(world, 2), toChild(world)], {
        log: silentLog,
        ttlMs: 60_000,
      })
      const end = Math.min(PROGRAMS, next + PROGRAMS_PER_ROUND)
      await Promise.all(
        Array.from({ length: TOGETHER }, async () => {
          while (next < end)
            await operate(makeProgram(SEED + next++, { twoPhase: twoPhase !== undefined }), world, down)
        }),
      )
    }
  },
)

async function operate(
  program: Program,
  world: ProgramStores,
  down: Map<string, string | undefined>,
): Promise<void> {
  const { own } = world
  const random = seededRandom(program.seed + 1)
  const pick = <T>(list: readonly T[]) => list[Math.floor(random() * list.length)] as T
  const steps = program.nodes.flatMap(stepsOf)
  const [admin, definition] = [adminOf(own), toSaga(world)]
  const [warnings, history]: [string[], string[]] = [[], []]
  let id = idOf(program)
  down.set(id, pick(steps)?.name)
  await definition.start(own, program.seed, { id })
  for (let round = 0; ; round++) {
    for (const name of signalsOf(program)) await definition.get(own, id).signal(name, 1, { id: name })
    const { state, reason } = await until(
      async () => {
        const [row] = await own.read<{ state: string; reason: string | null }>(
          sql`select state, reason from holdfast_saga where id = ${id} and (state not in ('running', 'compensating') or mismatched_at_ms is not null)`,
        )
        return row
      },
      { intervalMs: 40, what: id },
    )
    history.push(`${state} while ${down.get(id)} is down: ${await journalOf(own, id)}`)
    const about = `seed ${program.seed}\n${history.join('\n')}\n${reason?.slice(0, 300)}\n`
    expect(await problemsOf(program, world, state, warnings.join()), about).toEqual([])
    // The code never changes, so a saga that waits for other code would wait forever.
    expect(['completed', 'failed', 'cancelled', 'stuck'], about).toContain(state)
    if (state === 'failed')
      expect(reason, about).toMatch(/SAGA_STEP_FAILED|the program throws|another path|Fork/)
    if (round === 3) return
    const outage = random() < 0.5 ? pick(steps)?.name : undefined
    for (const next of [idOf(program), id, `${id}/fork`]) down.set(next, outage)
    const filter = { ids: [id] }
    const retry = { action: 'sagas.retry', filter } as const
    const from = pick((await admin.saga(id))?.timeline.filter(({ step }) => step !== '') ?? []).step
    const fork = { action: 'sagas.fork', filter, from, newId: `${id}/fork` } as const
    const overrides = state === 'stuck' ? (['sagas.skip', 'sagas.compensate'] as const) : []
    const request = pick<ActionRequest>([
      ...(state === 'completed' ? [] : [retry, retry]),
      fork,
      ...overrides.map((action) => ({ action, filter })),
    ])
    const preview = await admin.run(request, { actor: 'test', dryRun: true })
    const { ids } = await admin.run(request, { actor: 'test' })
    if (request === retry) expect(ids, about).toEqual(preview.ids)
    if (ids.length === 0) continue
    history.push(`${request.action} ${from}`)
    warnings.push(...(preview.warnings ?? []))
    if (request.action === 'sagas.fork') id = `${id}/fork`
  }
}

async function problemsOf(
  program: Program,
  { own, other }: ProgramStores,
  state: string,
  warnings: string,
): Promise<string[]> {
  const select = sql`select what from effects where saga = ${idOf(program)} or saga like ${`${idOf(program)}/fork%`} order by rowid`
  const effects = [...(await own.read(select)), ...(await other.read(select))].map(({ what }) => what)
  return program.nodes.flatMap((node) =>
    stepsOf(node).flatMap(({ name }) => {
      if (warnings.includes(`${name}"`) || warnings.includes(`"${node.name}"`)) return []
      let left = 0
      for (const what of effects) {
        if (what === `do ${name}`) left += 1
        // A step with an unknown outcome is compensated even if it had no effect.
        if (what === `compensate ${name}`) left = Math.max(0, left - 1)
      }
      const isNeeded = state === 'completed' && !['race', 'try', 'patch'].includes(node.kind)
      return left > 1 || (isNeeded && left === 0) ? [`${name} has ${left} effects: ${effects}`] : []
    }),
  )
}
