/**
 * Files with decorators must be compiled by TypeScript, because TypeORM and NestJS need decorator metadata.
 */

import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { type FreshDatabase, freshDatabase } from '#support/postgres'

const main = join(root, 'dist/cli/main.js')

let db: FreshDatabase
beforeAll(async () => {
  expect(existsSync(main), 'dist is built: npm run build').toBe(true)
  db = await freshDatabase()
})
afterAll(() => db.drop())

const MEMBER = `
  import { Column, Entity, PrimaryGeneratedColumn } from 'typeorm'
  import { Level } from './level'

  @Entity('member')
  export class Member {
    @PrimaryGeneratedColumn() id: number
    @Column() name: string
    @Column({ default: 0 }) points: number
    @Column({ type: 'int', default: Level.guest }) level: Level
  }`

const RACE = `
  import 'reflect-metadata'
  import { defineRace } from 'holdfast-devtools'
  import pg from 'pg'
  import { DataSource } from 'typeorm'
  import { Member } from './member'

  const source = new DataSource({ type: 'postgres', url: process.env.DATABASE_URL, entities: [Member], synchronize: true })
  const add = (points: number) => async () => {
    const member = await source.getRepository(Member).findOneByOrFail({ name: 'ann' })
    member.points += points
    await source.getRepository(Member).save(member)
  }
  export default defineRace('points', {
    store: new pg.Pool(),
    setup: async (db) => {
      if (!source.isInitialized) await source.initialize()
      await db.query("truncate member; insert into member (name) values ('ann')")
    },
    tasks: { a: add(1), b: add(2) },
  })`

it.each(['module', 'commonjs'])('searches a race with TypeORM entities in a "%s" package', (type) => {
  using folder = tempFolder('race-decorators')
  mkdirSync(folder.file('node_modules'))
  linkPackages(folder.path)
  for (const name of ['pg', 'tsx', 'typeorm', 'typescript', 'reflect-metadata'])
    symlinkSync(join(root, 'node_modules', name), folder.file(`node_modules/${name}`))
  writeFileSync(folder.file('package.json'), JSON.stringify({ type }))
  writeFileSync(folder.file('base.json'), '{ "compilerOptions": { "emitDecoratorMetadata": true } }')
  const compilerOptions = { target: 'es2022', module: 'preserve', experimentalDecorators: true }
  writeFileSync(folder.file('tsconfig.json'), JSON.stringify({ extends: './base.json', compilerOptions }))
  writeFileSync(folder.file('level.ts'), 'export enum Level { guest, regular }')
  writeFileSync(folder.file('member.ts'), MEMBER)
  writeFileSync(folder.file('points.race.ts'), RACE)
  const { stdout, stderr } = spawnSync(
    process.execPath,
    [main, 'race', 'points.race.ts', '--no-remedies', '--store', db.url],
    { cwd: folder.path, encoding: 'utf8' },
  )
  expect(stdout, stderr).toMatch(/points: member( 1)?: points is 1 instead of 3/)
})
