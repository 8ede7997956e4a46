/** Runs random saga programs through PgBouncer in transaction pooling mode. */

import pg from 'pg'
import { expect, it } from 'vitest'
import { pgbouncerServer } from '#support/pgbouncer'
import { SEED } from '#support/random-cases'
import { describeWith } from '#support/servers'
import { postgres } from '#support/store-engines'
import { until } from '#support/wait'
import { sql } from '../../../../src/store/sql/sql.ts'
import type { Store } from '../../../../src/store/store.ts'
import { sagaOperations } from '../admin/operations.ts'
import { auditProgram } from '../audit.ts'
import { idOf, makeProgram, signalsOf, toChild, toSaga } from '../program.ts'
import { effectsOf, startRunner, stores } from '../stores.ts'
import { recordTrace } from '../trace.ts'

const [, onPostgres] = stores as [unknown, (typeof stores)[number]]
const PROGRAMS = 60

describeWith(await pgbouncerServer(), 'sagas behind PgBouncer in transaction mode', (proxy) => {
  it(`two runners apply each effect once or compensate it, in ${PROGRAMS} programs from seed ${SEED}`, async () => {
    await using opened = await onPostgres.open()
    const second = await opened.second()
    await using own = behind(proxy, opened.at)
    await using other = behind(proxy, second.at)
    const places = { own: own.store, other: other.store, twoPhase: undefined }
    for (const { store } of [opened, second])
      await store.execute('create table calls (call_key text primary key)')
    await recordTrace(opened.store)
    const definition = toSaga(places)
    const sagas = [definition, toChild(places)]
    await using _one = await startRunner(own.store, sagas)
    await using _two = await startRunner(own.store, sagas)
    const programs = Array.from({ length: PROGRAMS }, (_, i) => makeProgram(SEED + i, { twoPhase: false }))
    for (const program of programs) {
      const handle = await definition.start(own.store, program.seed, { id: idOf(program) })
      for (const signal of signalsOf(program)) await handle.signal(signal, 1, { id: signal })
    }
    await until(async () => (await unfinished(opened.store)) === 0, {
      intervalMs: 50,
      what: 'the programs to end',
    })
    const problems: string[] = []
    for (const program of programs) {
      const id = idOf(program)
      const { state, entries } = await sagaOperations(opened.store).get(id)
      const effects = [...(await effectsOf(opened.store, id)), ...(await effectsOf(second.store, id))]
      for (const problem of auditProgram(program, { state, entries, effects }))
        problems.push(`seed ${program.seed}: ${problem}`)
    }
    expect(problems).toEqual([])
  })
})

function behind(proxy: string, url: string) {
  const pool = new pg.Pool({ connectionString: `${proxy}${new URL(url).pathname}`, max: 8 })
  return {
    store: postgres(pool, { prepare: false }),
    [Symbol.asyncDispose]: () => pool.end(),
  }
}

async function unfinished(store: Store): Promise<number> {
  const [row] = await store.query<{ n: unknown }>(
    sql`select count(*) as n from ${store.table('saga')} where ended_at_ms is null and state <> 'stuck'`,
  )
  return Number(row?.n)
}
