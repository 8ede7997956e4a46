/** Prisma's native schema engine, which it downloads at its first command. Only `.ci/run prisma-engine` runs this file. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { migrationSql } from 'holdfast/admin'
import { expect, it } from 'vitest'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'
import { installPackages } from '../install.ts'

it('finds no drift with migrate dev and db pull of Prisma 7', async () => {
  using folder = tempFolder('prisma-engine')
  await using database = await freshDatabase()
  const hf = holdfast(database.url)
  symlinkSync(`${installPackages('newest').cwd}node_modules`, folder.file('node_modules'))
  const prisma = (line: string): string =>
    execFileSync('node_modules/.bin/prisma', line.split(' '), {
      cwd: folder.path,
      env: { ...process.env, CHECKPOINT_DISABLE: '1' },
      encoding: 'utf8',
    })

  mkdirSync(folder.file('prisma/migrations/0_holdfast'), { recursive: true })
  writeFileSync(folder.file('prisma/migrations/0_holdfast/migration.sql'), await migrationSql(hf))
  writeFileSync(folder.file('prisma/migrations/migration_lock.toml'), 'provider = "postgresql"')
  const url = JSON.stringify(database.url)
  writeFileSync(folder.file('prisma.config.mjs'), `export default { datasource: { url: ${url} } }`)
  writeFileSync(
    folder.file('prisma/schema.prisma'),
    `datasource db {\nprovider = "postgresql"\n}\nmodel item {\nid Int @id\n}`,
  )

  try {
    prisma('migrate dev --name item')
    await hf.once({ scope: 'test', idempotencyKey: 'k' }, () => 'kept')
    expect(prisma('migrate dev --name drift')).toContain('Already in sync')
    const [, ...generated] = readdirSync(folder.file('prisma/migrations'))
      .filter((name) => /^\d/.test(name))
      .sort()
    expect(generated).toEqual([expect.stringMatching(/_item$/)])
    expect(readFileSync(folder.file(`prisma/migrations/${generated[0]}/migration.sql`), 'utf8')).not.toMatch(
      /holdfast/,
    )
    expect(prisma('db pull --print').match(/^model \w+/gm)).toEqual(['model item'])
    expect(await hf.once({ scope: 'test', idempotencyKey: 'k' }, () => 'lost')).toBe('kept')
  } finally {
    await hf.close()
  }
})
