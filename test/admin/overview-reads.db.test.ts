import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import { expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { explainedPool } from '../system/idle/explained-pool.ts'

const CUSTOMERS = 3_000

it("reads the overview without reading every customer's schedule", async () => {
  const { url, drop } = await freshDatabase()
  const { pool, statements } = explainedPool(url)
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await pool.end()
    await drop()
  })
  await hf.migrate()
  const digest = hf.job('digest', (_customer: string) => {})
  await digest.schedule(hf, 'ada', { id: 'ada', cron: DISTANT_CRON })
  const schedules = 'holdfast.holdfast_work_schedule'
  await pool.query(`
    insert into ${schedules}
    select (jsonb_populate_record(s, jsonb_build_object('name', 'digest/' || n))).*
    from ${schedules} as s, generate_series(1, ${CUSTOMERS}) as n`)
  await pool.query(`vacuum analyze ${schedules}`)

  statements.clear()
  await createAdmin(hf).overview()
  expect([...statements].filter(([, { rows }]) => rows > CUSTOMERS / 10)).toEqual([])
})
