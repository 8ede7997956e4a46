import { createAdmin } from 'holdfast/admin'
import { describe, expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { storeKinds } from '#support/stores'

const JOBS = 10_600
const ANN = { actor: 'ann' }

describe.each(storeKinds)('a bulk purge on %s', (kind) => {
  it('deletes more jobs than its preview can list, but none that finished after the preview', async () => {
    await using db = await freshHoldfast(kind)
    const { hf } = db
    const table = kind === 'postgres' ? 'holdfast.holdfast_work' : 'holdfast_work'
    const late = hf.job('late', () => {})
    await late.start(hf, undefined, { id: 'late' })
    await db.query(`with recursive numbers (n) as (select 1 union all select n + 1 from numbers where n < ${JOBS})
      insert into ${table} (id, incarnation, name, kind, phase, started_at_ms, ended_at_ms)
      select 'job-' || n, n, 'mail-' || n % 2, 'job', 'completed', ${Date.now() - 60_000} + n / 700, ${Date.now() - 30_000} from numbers`)
    const admin = createAdmin(hf)
    const request = { action: 'work.purge', filter: { state: 'completed' } } as const
    expect(new Set((await admin.run(request, { ...ANN, dryRun: true })).ids).size).toBe(JOBS)

    const plan = await admin.plan(request, ANN)
    await hf.worker([late]).drain()
    let batch = await admin.act(plan, ANN)
    while (!batch.isDone) batch = await admin.act(plan, ANN)
    expect(batch.totals.done).toBe(JOBS)
    expect(await db.query(`select id from ${table}`)).toEqual([{ id: 'late' }])
  })
})
