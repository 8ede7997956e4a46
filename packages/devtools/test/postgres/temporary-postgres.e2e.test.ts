import { chmodSync, readdirSync } from 'node:fs'
import pg from 'pg'
import { expect, it, onTestFinished, vi } from 'vitest'
import { tempFolder } from '#support/files'
import { isListening } from '#support/ports'
import { findPostgres } from '../../src/postgres/binaries.ts'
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
  const options = { binaries: findPostgres(), parentFolder: emptyFolder(), settings: { work_mem: '5MB' } }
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
    /^could not start PostgreSQL: the server exited with 1 .*"no_such"/,
  )
  expect(readdirSync(parentFolder)).toEqual([])
})
