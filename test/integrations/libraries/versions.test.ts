/** Checks that need the installed versions, so only the project `libraries` runs this file. */
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { silentLog } from 'holdfast'
import { holdfast as onDrizzle } from 'holdfast/drizzle'
import { holdfast as onKnex } from 'holdfast/knex'
import { holdfast as onPostgresJs } from 'holdfast/postgres-js'
import { expect, it } from 'vitest'
import { freshDatabase } from '#support/postgres'
import { loader } from './libraries.ts'

it('infers the type of tx for the libraries that are not in devDependencies', () => {
  const project = fileURLToPath(new URL('newest', import.meta.url))
  const { stdout, status } = spawnSync('npx', ['tsc', '-p', project], { encoding: 'utf8' })
  expect([stdout, status]).toEqual(['', 0])
})

it('rejects postgres.js 3, even as the driver of Drizzle', () => {
  const load = loader('oldest')
  const sql = load('postgres')()
  expect(() => onPostgresJs(sql)).toThrow('npm install postgres@4')
  expect(() => onDrizzle(load('drizzle-orm/postgres-js').drizzle(sql))).toThrow('npm install postgres@4')
})

it.each(['oldest', 'newest'])(
  'warns of a write outside tx even if its connection was used for an earlier transaction, with the %s Knex',
  async (version) => {
    await using database = await freshDatabase()
    const knex = loader(version)('knex')({ client: 'pg', connection: database.url, pool: { min: 0, max: 2 } })
    const warnings: string[] = []
    const hf = onKnex(knex, { log: { ...silentLog, warn: (text) => void warnings.push(text) } })
    try {
      await knex.raw('create table item (id integer)')
      await knex.transaction(() => knex.transaction(async () => {})) // uses both connections
      await hf.transaction(async (tx) => void (await tx('item').insert({ id: 1 })))
      expect(warnings).toEqual([])
      await hf.transaction(async () => void (await knex('item').insert({ id: 2 })))
      expect(warnings).toEqual([expect.stringContaining('outside its transaction')])
    } finally {
      await hf.close()
      await knex.destroy()
    }
  },
)
