import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { readVersioned, updateVersioned } from 'holdfast/lock'
import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { freshHoldfast } from '#support/fresh-holdfast'

const guide = readFileSync(join(root, 'docs/locks-and-ids/row-locks.md'), 'utf8')

it.each([
  ['postgres', 'PostgreSQL'],
  ['sqlite', 'SQLite'],
] as const)(
  "the guide's version column rejects an old version after the row is deleted and recreated, on %s",
  async (kind, label) => {
    await using opened = await freshHoldfast(kind)
    const { hf, query } = opened
    const column = new RegExp(`^(version .*) -- ${label}$`, 'm').exec(guide)?.[1]
    await query(`create table dish (id text primary key, price integer, ${column})`)
    const read = async () =>
      (await hf.transaction((tx) => readVersioned(hf, tx, 'dish', { id: 'soup' }))) ?? expect.unreachable()
    const save = ({ version }: Awaited<ReturnType<typeof read>>) =>
      hf.transaction((tx) => updateVersioned(hf, tx, 'dish', { id: 'soup' }, version, { price: 6 }))
    await query("insert into dish (id) values ('soup')")
    const old = await read()
    await query('delete from dish')
    await sleep(2) // SQLite's clock counts milliseconds
    await query("insert into dish (id) values ('soup')")
    await expect(save(old)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' })
    await save(await read())
  },
)
