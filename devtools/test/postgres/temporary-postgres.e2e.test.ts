import { once } from 'node:events'
import { chmodSync, existsSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { delimiter, join } from 'node:path'
import pg from 'pg'
import { expect, it, onTestFinished, vi } from 'vitest'
import { tempFolder } from '#support/files'
import { isListening } from '#support/ports'
import { debianPostgres } from '#support/postgres-server'
import { until } from '#support/wait'
import { installedPostgres, packagedPostgres } from '../../src/postgres/binaries.ts'
import { TemporaryPostgres } from '../../src/postgres/temporary-postgres.ts'

function emptyFolder(): string {
  const folder = tempFolder('launcher')
  onTestFinished(folder.remove)
  chmodSync(folder.path, 0o755) // Under root, the server runs as the user `nobody`, which needs access.
  return folder.path
}

async function query(url: string, text: string): Promise<unknown[]> {
  const client = new pg.Client(url)
  await client.connect()
  return (await client.query(text).finally(() => client.end())).rows
}

it('starts, crashes, restarts and deletes a server with pg_ctl, as on Windows', async () => {
  const options = { binaries: packagedPostgres(), parentFolder: emptyFolder(), settings: { work_mem: '5MB' } }
  const platform = vi.spyOn(process, 'platform', 'get').mockReturnValue('win32')
  const server = new TemporaryPostgres(options)
  platform.mockRestore()
  onTestFinished(server.stop)

  await server.start()
  expect(await query(server.url, 'show work_mem')).toEqual([{ work_mem: '5MB' }])
  await query(server.url, 'create table kept as select 1 as id')
  await server.crash()
  expect(await isListening(Number(new URL(server.url).port))).toBe(false)
  await server.start()
  expect(await query(server.url, 'select id from kept')).toEqual([{ id: 1 }])
  await server.stop()
  expect(await isListening(Number(new URL(server.url).port))).toBe(false)
  expect(readdirSync(options.parentFolder)).toEqual([])
})

it('quotes the log of a server that does not start, and leaves nothing behind', async () => {
  const parentFolder = emptyFolder()
  await expect(TemporaryPostgres.start({ parentFolder, settings: { no_such: 'on' } })).rejects.toThrow(
    /^could not start PostgreSQL .*: the server exited with 1 .*"no_such"/,
  )
  expect(readdirSync(parentFolder)).toEqual([])
})

/** Returns a folder of shell scripts. */
function programs(scripts: Readonly<Record<string, string>>): string {
  const folder = emptyFolder()
  for (const [name, text] of Object.entries(scripts))
    writeFileSync(join(folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  return folder
}

/** Starts a server while the PATH has only these folders, and returns its description. */
async function startWithPath(...folders: string[]): Promise<string> {
  vi.stubEnv('PATH', folders.join(delimiter))
  const server = await TemporaryPostgres.start().finally(vi.unstubAllEnvs)
  onTestFinished(server.stop)
  expect(await query(server.url, 'select 1 as one')).toEqual([{ one: 1 }])
  return server.description
}

it("prefers a server on the PATH to Debian's, and Debian's to the one from npm", async () => {
  const onPath = emptyFolder()
  for (const name of ['initdb', 'postgres']) symlinkSync(join(debianPostgres(), name), join(onPath, name))
  expect(await startWithPath(onPath)).toContain(` from ${onPath}`)
  expect(await startWithPath()).toContain(` from ${debianPostgres()}`)
})

it.each([
  ['has only client programs', { initdb: 'exit 0' }],
  ['is too old', { initdb: 'exit 0', postgres: 'echo "postgres (PostgreSQL) 12.22"' }],
  ['cannot run', { initdb: 'exit 0', postgres: 'exit 127' }],
  [
    'cannot create a data folder',
    { initdb: ': >"$2/half"; exit 1', postgres: 'echo "postgres (PostgreSQL) 17.2"' },
  ],
])('passes over an installation that %s', async (_, scripts) => {
  expect(await startWithPath(programs(scripts))).toContain(` from ${debianPostgres()}`)
})

it('starts although another program takes a port while the data folder is being created', async () => {
  const marks = emptyFolder()
  chmodSync(marks, 0o777)
  const slow = programs({
    initdb: `: >${marks}/began; until [ -e ${marks}/go ]; do sleep 0.1; done; exec ${debianPostgres()}/initdb "$@"`,
    postgres: `exec ${debianPostgres()}/postgres "$@"`,
  })
  const server = new TemporaryPostgres({ binaries: installedPostgres(slow) })
  onTestFinished(server.stop)
  const starting = server.start()
  await until(() => existsSync(join(marks, 'began')))

  // If the server has chosen its port already, this takes that one.
  const other = createServer().listen(Number(new URL(server.url).port), '127.0.0.1')
  onTestFinished(() => void other.close())
  await once(other, 'listening')
  writeFileSync(join(marks, 'go'), '')

  await starting
  expect(await query(server.url, 'select 1 as one')).toEqual([{ one: 1 }])
})
