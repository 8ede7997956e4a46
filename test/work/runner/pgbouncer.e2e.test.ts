/** Runs random saga programs through PgBouncer in transaction pooling mode. */

import { holdfast, sql } from 'holdfast'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { pgbouncerServer } from '#support/pgbouncer'
import { SEED } from '#support/random/cases'
import { describeWith } from '#support/servers'
import { storeOf } from '#support/store-at'
import { until } from '#support/wait'
import type { Store } from '../../../src/store/store.ts'
import { auditProgram } from '../audit.ts'
import {
  createProgramTables,
  idOf,
  makeHurriedProgram,
  signalsOf,
  skipOpenCalls,
  toChild,
  toSaga,
} from '../program.ts'
import { effectsOf, storedSaga } from '../stores.ts'
import { recordTrace } from '../trace.ts'

const PROGRAMS = 60

describeWith(await pgbouncerServer(), 'sagas behind PgBouncer in transaction mode', (proxy) => {
  it(`two runners apply each effect once or compensate it, in ${PROGRAMS} programs from seed ${SEED}`, async () => {
    await using first = await freshHoldfast('postgres')
    await using second = await freshHoldfast('postgres')
    await using own = behind(proxy, first.url)
    await using other = behind(proxy, second.url)
    const places = { own: own.hf, other: other.hf, twoPhase: undefined }
    for (const { hf } of [first, second]) await createProgramTables(hf)
    await recordTrace(first.hf)
    const definition = toSaga(places)
    const sagas = [definition, toChild(places)]
    const options = { pollIntervalMs: 20, parkDelayMs: 0 }
    await own.hf.worker(sagas, options).start()
    await own.hf.worker(sagas, options).start()
    const programs = Array.from({ length: PROGRAMS }, (_, i) =>
      makeHurriedProgram(SEED + i, { twoPhase: false }),
    )
    for (const program of programs) {
      const handle = await definition.start(own.hf, program.seed, { id: idOf(program) })
      for (const signal of signalsOf(program)) await handle.signal(signal, 1, { id: signal })
    }
    const isIdle = async () => (await unfinished(storeOf(first.hf))) === 0
    await until(async () => (await isIdle()) && (await skipOpenCalls(first.hf, programs)) === 0, {
      intervalMs: 50,
      what: 'the programs to end',
    })
    const problems: string[] = []
    for (const program of programs) {
      const id = idOf(program)
      const { state, entries } = await storedSaga(first.hf, id)
      const effects = [...(await effectsOf(first.hf, id)), ...(await effectsOf(second.hf, id))]
      for (const problem of auditProgram(program, { state, entries, effects }))
        problems.push(`seed ${program.seed}: ${problem}`)
    }
    expect(problems).toEqual([])
  })
})

function behind(proxy: string, url: string) {
  const hf = holdfast(`${proxy}${new URL(url).pathname}`, { maxConnections: 8, prepare: false })
  return { hf, [Symbol.asyncDispose]: () => hf.close() }
}

async function unfinished(store: Store): Promise<number> {
  const [row] = await store.query<{ n: unknown }>(
    sql`select count(*) as n from ${store.table('work')} where ended_at_ms is null and state <> 'stuck'`,
  )
  return Number(row?.n)
}
