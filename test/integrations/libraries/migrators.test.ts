/** Applies the printed SQL with real migration tools. Only the project `libraries` runs this file. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { holdfast } from 'holdfast'
import { migrationSql } from 'holdfast/admin'
import { beforeAll, expect, it, onTestFinished } from 'vitest'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { ENV, installPackages } from './install.ts'

beforeAll(() => void installPackages('migrators'))

async function openProject() {
  const [database, folder] = [await freshDatabase(), tempFolder('migrators')]
  const hf = holdfast(database.url)
  onTestFinished(async () => {
    await hf.close()
    await database.drop()
    folder.remove()
  })
  symlinkSync(fileURLToPath(new URL('migrators/node_modules', import.meta.url)), folder.file('node_modules'))
  return {
    hf,
    url: database.url,
    write(file: string, text: string): void {
      mkdirSync(dirname(folder.file(file)), { recursive: true })
      writeFileSync(folder.file(file), text)
    },
    run(line: string): string {
      const [tool, ...given] = line.split(' ')
      return execFileSync(`node_modules/.bin/${tool}`, given, {
        cwd: folder.file('.'),
        env: { ...ENV, PRISMA_QUERY_ENGINE_LIBRARY: process.execPath }, // migrations do not load this engine
        encoding: 'utf8',
        stdio: 'pipe',
      })
    },
  }
}

it("migrationSql works with Prisma's migrate deploy and migrate reset", async () => {
  const { hf, url, write, run } = await openProject()
  // Only the command line of Prisma 6 can run the schema engine as WebAssembly, which needs no download, so
  // native/prisma-engine.test.ts covers Prisma 7. The adapter would split a script at every
  // semicolon, even inside quotes, and cannot read the catalog's types. The configuration corrects both.
  write(
    'prisma.config.mjs',
    `import { PrismaPg } from '@prisma/adapter-pg'
    async function adapter() {
      const factory = new PrismaPg({ connectionString: '${url}' })
      const sample = await factory.connect()
      const shared = Object.getPrototypeOf(sample)
      const { performIO } = shared
      shared.performIO = async function (query) {
        const result = await performIO.call(this, query)
        for (const field of result.fields ?? []) field.dataTypeID = { 18: 1042, 19: 25, 1003: 1009 }[field.dataTypeID] ?? field.dataTypeID
        return result
      }
      shared.executeScript = async function (script) { await this.client.query(script) }
      await sample.dispose()
      const { hostname: host, port, username: user, password, pathname } = new URL('${url}')
      return new PrismaPg({ host, port, user, password, database: pathname.slice(1) })
    }
    export default { experimental: { adapter: true }, engine: 'js', adapter }`,
  )
  write(
    'prisma/schema.prisma',
    `datasource db {\nprovider = "postgresql"\nurl = "${url}"\n}\nmodel item {\nid Int @id\n}`,
  )
  write('prisma/migrations/migration_lock.toml', 'provider = "postgresql"')
  write('prisma/migrations/0_holdfast/migration.sql', await migrationSql(hf))
  for (const command of ['deploy', 'reset --force']) {
    run(`prisma migrate ${command}`)
    expect(await hf.once({ scope: 'test', idempotencyKey: 'k' }, () => command)).toBe('deploy')
  }
  expect(
    await hf.transaction((tx) => tx.query('select from _prisma_migrations where finished_at is not null')),
  ).toHaveLength(1)
})

it('migrationSql works as a drizzle-kit migration, even if a second migration repeats it', async () => {
  const { hf, url, write, run } = await openProject()
  write('schema.js', '')
  write(
    'drizzle.config.json',
    JSON.stringify({ dialect: 'postgresql', schema: 'schema.js', dbCredentials: { url } }),
  )
  for (const number of ['0000', '0001']) {
    run('drizzle-kit generate --custom --name holdfast')
    write(`drizzle/${number}_holdfast.sql`, await migrationSql(hf))
    run('drizzle-kit migrate')
    expect(await hf.once({ scope: 'test', idempotencyKey: 'k' }, () => number)).toBe('0000')
  }
  expect(await hf.transaction((tx) => tx.query('select from drizzle.__drizzle_migrations'))).toHaveLength(2)
})
