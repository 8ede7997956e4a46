import { silentLog } from 'holdfast'
import { createAdmin } from 'holdfast/admin'
import { holdfast } from 'holdfast/pg'
import { expect, it, onTestFinished } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { explainedPool } from '../system/idle/explained-pool.ts'

const OTHERS = 5_000

it('erases by key or id without reading the finished work of other people', async () => {
  const { url, drop } = await freshDatabase()
  const { pool, statements } = explainedPool(url)
  const hf = holdfast(pool, { log: silentLog })
  onTestFinished(async () => {
    await hf.close()
    await pool.end()
    await drop()
  })
  await hf.migrate()
  const label = hf.job('label', (name: string) => name, { key: (name) => `label for ${name}` })
  const checkout = hf.saga('checkout', (s, name: string) => s.child('label', label, name), { key: String })
  for (const name of ['ann', 'bob']) await checkout.start(hf, name, { id: name })
  await hf.worker([checkout, label]).drain()
  await label.startMany(
    hf,
    Array.from({ length: OTHERS }, (_, n) => ({ input: `${n}` })),
  )
  const work = 'holdfast.holdfast_work'
  await pool.query(
    `update ${work} set phase = 'completed', ended_at_ms = started_at_ms where ended_at_ms is null`,
  )
  await pool.query(`vacuum analyze ${work}`)

  statements.clear()
  for (const filter of [{ workKey: 'ann' }, { workId: 'bob' }])
    await createAdmin(hf).run({ action: 'data.erase', filter }, { actor: 'ann' })
  expect([...statements].filter(([, { rows }]) => rows > OTHERS / 10)).toEqual([])
  const { rows } = await pool.query(`select id from ${work} where input is null order by id`)
  expect(rows.map(({ id }) => id)).toEqual(['ann', 'ann/label', 'bob', 'bob/label'])
})
