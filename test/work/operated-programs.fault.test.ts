/**
 * Runs random saga programs through outages, timeouts and cancellations, while an operator retries, rewinds, skips and
 * compensates them. See operated-program.ts for the programs, and programs.fault.test.ts for the variables.
 * @module-tag slow
 */

import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast, silentLog, sql } from 'holdfast'
import { type ActionRequest, type Admin, createAdmin } from 'holdfast/admin'
import { createTwoPhase } from 'holdfast/two-phase'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { SEED } from '#support/random/cases'
import { storeKinds } from '#support/stores'
import { seededRandom } from '../../src/api/testing/index.ts'
import {
  type Belief,
  defineProgram,
  type Entry,
  LEDGER,
  makeOperatedProgram,
  type World,
} from './operated-program.ts'

const PROGRAMS = Number(process.env.HOLDFAST_SAGA_PROGRAMS ?? 60)
const PROGRAMS_PER_ROUND = 250
const TOGETHER = 20
const ACTIONS_PER_SAGA = 3
const BY = { actor: 'test' }
/** The result of a skipped step. */
const BY_HAND = 'by hand'

interface Scene {
  readonly world: World
  readonly admin: Admin
  /** The definition as a process without a worker has it. */
  readonly program: ReturnType<typeof defineProgram>['program']
  readonly down: Map<string, string | undefined>
  readonly situations: Set<string>
}

it.for(storeKinds)(
  `the effects of ${PROGRAMS} random sagas from seed ${SEED} match the step outcomes that their code saw, despite operator actions, on %s`,
  { timeout: 240_000 + PROGRAMS * 1_500 },
  async (kind) => {
    const situations = new Set<string>()
    for (let next = 0; next < PROGRAMS;) {
      await using own = await freshHoldfast(kind, { log: silentLog })
      await using other = await freshHoldfast(kind, { log: silentLog })
      for (const { query } of [own, other])
        for (const statement of [LEDGER, 'create index ledger_saga on ledger (saga)']) await query(statement)
      await other.query('create table calls (call_key text primary key)')
      const down = new Map<string, string | undefined>()
      const databases = { own: own.hf, other: other.hf }
      const both = kind === 'postgres' ? createTwoPhase(own.hf, databases) : undefined
      const world: World = { ...databases, both, isDown: (id, step) => down.get(id) === step }
      await own.hf.worker(Object.values(defineProgram(world)), { ttlMs: 60_000 }).start()
      const web = holdfast(own.url, { log: silentLog })
      await using _ = { [Symbol.asyncDispose]: () => web.close() }
      const { program } = defineProgram({ ...world, own: web })
      const scene = { world, admin: createAdmin(web), program, down, situations }
      const end = Math.min(PROGRAMS, next + PROGRAMS_PER_ROUND)
      await Promise.all(
        Array.from({ length: TOGETHER }, async () => {
          while (next < end) await new Life(SEED + next++, scene).live(web)
        }),
      )
    }
    if (PROGRAMS >= 60)
      expect([...situations]).toEqual(
        expect.arrayContaining(['retry', 'retry from', 'accepted repeat', 'cancellation', 'time-out']),
      )
  },
)

/** One saga, from its start to the last action of its operator. */
class Life {
  readonly #seed: number
  readonly #id: string
  readonly #scene: Scene
  readonly #random: () => number
  readonly #history: string[] = []
  /** The effects that the audit ignores, because the operator has accepted responsibility for them. */
  readonly #writtenOff = new Set<string>()
  /** True from an accepted cancellation until the operator retries the saga. */
  #isCancelled = false
  #wasAsked = false

  constructor(seed: number, scene: Scene) {
    this.#seed = seed
    this.#id = `program-${seed}`
    this.#scene = scene
    this.#random = seededRandom(seed + 1)
  }

  #pick<T>(list: readonly T[]): T {
    return list[Math.floor(this.#random() * list.length)] as T
  }

  async live(web: World['own']): Promise<void> {
    const { program, world, down, situations } = this.#scene
    const [id, random] = [this.#id, this.#random]
    const { nodes, steps } = makeOperatedProgram(this.#seed, world.both !== undefined)
    down.set(id, this.#pick(steps)?.name)
    const limit = random() < 0.2 && { totalTimeoutMs: 1 + Math.floor(random() * 300) }
    // Resend a signal only if it was rejected, as happens after the saga's timeout. If the engine lost an
    // accepted signal, the saga would hang and fail the test.
    const unsent = new Set(nodes.filter(({ kind }) => kind === 'receive').map(({ name }) => name))
    const handle = await web.transaction(async (tx) => {
      const started = await program.start(tx, this.#seed, { id, ...limit })
      for (const name of unsent) if (await started.signal(tx, name, 1)) unsent.delete(name)
      return started
    })
    for (let round = 0; ; round++) {
      for (const name of unsent) if (await handle.signal(name, 1)) unsent.delete(name)
      if (random() < 0.15) {
        await sleep(random() * 300)
        const isAccepted = await handle.cancel()
        this.#history.push(`cancel: ${isAccepted}`)
        if (isAccepted) [this.#isCancelled, this.#wasAsked] = [true, true]
        if (isAccepted) situations.add('cancellation')
      }
      const beliefs = await handle.result({ signal: AbortSignal.timeout(120_000) }).catch(() => undefined)
      const state = await this.#check(beliefs)
      if (round === ACTIONS_PER_SAGA) return
      down.set(id, random() < 0.5 ? this.#pick(steps)?.name : undefined)
      await this.#operate(state)
    }
  }

  /** Returns the effects that were neither compensated nor written off. */
  async #liveEffects(): Promise<Entry[]> {
    const { own, other } = this.#scene.world
    const read = (hf: World['own']) =>
      hf.transaction((tx) => tx.query(sql`select * from ledger where saga = ${this.#id}`), {
        readOnly: true,
      })
    const entries = [...(await read(own)), ...(await read(other))] as unknown as Entry[]
    const reversed = new Set(entries.filter(({ phase }) => phase === 'compensate').map(({ token }) => token))
    return entries.filter(({ token }) => !reversed.has(token) && !this.#writtenOff.has(token))
  }

  async #check(beliefs: readonly Belief[] | undefined): Promise<string> {
    const { admin, situations } = this.#scene
    const saga = await admin.workItem(this.#id)
    const { state = 'missing', why = '', cause, timeline = [] } = saga ?? {}
    this.#history.push(
      `${state}: ${why}; ${timeline.map(({ step, status }) => `${step} ${status}`).join(', ')}`,
    )
    const live = await this.#liveEffects()
    const problems = live.flatMap(({ subject }, i) =>
      live.findIndex((first) => first.subject === subject) < i ? `"${subject}" has happened twice` : [],
    )
    const isLive = ({ token, subject, basis }: Belief): boolean =>
      live.some((one) => one.token === token && one.subject === subject && one.basis === basis)
    for (const belief of beliefs ?? [])
      if (belief.token !== BY_HAND && !isLive(belief))
        problems.push(`it has completed without "${belief.subject}", or with a stale one`)
    if (!['completed', 'failed', 'cancelled', 'stuck'].includes(state)) problems.push('it does not end')
    if (state === 'failed' || state === 'cancelled')
      for (const { subject, can_compensate } of live)
        if (Number(can_compensate) === 1) problems.push(`"${subject}" was not compensated`)
    if (state === 'cancelled' && !this.#wasAsked) problems.push('nobody has cancelled it')
    if (this.#isCancelled && (state === 'completed' || live.some(({ subject }) => /^p\d/.test(subject))))
      problems.push('it has passed its point of no return after a cancellation')
    if (why.includes('its timeout')) {
      situations.add('time-out')
      if (cause === null) problems.push('its time-out is not shown')
    }
    expect(problems, `seed ${this.#seed}\n${this.#history.join('\n')}\n`).toEqual([])
    return state
  }

  async #operate(state: string): Promise<void> {
    const { admin, situations } = this.#scene
    const filter = { ids: [this.#id] }
    const calls =
      (await admin.workItem(this.#id))?.timeline.filter(
        ({ kind }) => kind !== 'compensate' && kind !== 'confirm',
      ) ?? []
    const call = this.#pick(calls)
    const from = call?.kind === 'child' && this.#random() < 0.5 ? `${call.step}/work` : call?.step
    const retry = { action: 'work.retry', filter } as const
    const overrides = [
      { action: 'work.skip', filter, result: BY_HAND },
      { action: 'work.compensate', filter, acceptRisk: true },
    ] as const
    const request = this.#pick<ActionRequest>([
      ...(state === 'completed' ? [] : [retry, retry]),
      { ...retry, from },
      ...(state === 'stuck' ? overrides : []),
    ])
    const preview = await admin.run(request, { ...BY, dryRun: true })
    const repeats = preview.skipped[0]?.repeats ?? []
    const isAccepted = repeats.length > 0 && this.#random() < 0.7
    const before = await this.#liveEffects()
    const { ids } = await admin.run(
      isAccepted ? ({ ...request, acceptRepeats: repeats } as never) : request,
      BY,
    )
    this.#history.push(`${JSON.stringify(request)} accepting [${isAccepted ? repeats : ''}]: ${ids.length}`)
    expect(ids, this.#history.join('\n')).toEqual(isAccepted ? filter.ids : preview.ids)
    if (ids.length === 0) return
    // From now on, the audit ignores the effects whose repetition the operator has accepted, but no others.
    for (const { step, token } of before) if (repeats.includes(step)) this.#writtenOff.add(token)
    if (request.action === 'work.compensate') this.#wasAsked = true
    if (request.action !== 'work.retry') return
    if (state === 'cancelled') this.#isCancelled = false
    situations.add(request.from === undefined ? 'retry' : 'retry from')
    if (isAccepted) situations.add('accepted repeat')
  }
}
