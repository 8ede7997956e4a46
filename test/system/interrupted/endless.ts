/** Starts processes and hangs. interrupted.fault.test.ts interrupts this test and checks that they exit. */
import { spawn } from 'node:child_process'
import { readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'vitest'
import { RUN_FOLDER } from '#support/files'
import { startPostgres } from '#support/postgres-server'
import { natsServer, rabbitmqServer, redisServer } from '#support/servers'

it('never ends', { timeout: 600_000 }, async () => {
  const [postgres] = await Promise.all([
    startPostgres(),
    redisServer(),
    ...(process.env.INTERRUPTED_BROKERS === undefined ? [] : [natsServer(), rabbitmqServer()]),
  ])
  // A process without a parent, like a service whose coordinator was killed.
  const command = `"${process.execPath}" -e 'setInterval(() => {}, 1000)' >/dev/null & echo $!`
  const parent = spawn('/bin/sh', ['-c', command], { stdio: ['ignore', 'pipe', 'ignore'] })
  const orphan = await new Promise<number>((resolve) =>
    parent.stdout.once('data', (text) => resolve(Number(text))),
  )

  const folder = process.env[RUN_FOLDER] as string
  const groups = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('/group'))
    .map((path) => Number(readFileSync(join(folder, path), 'utf8')))
  const started = { folder, pids: [process.pid, postgres.pid, orphan], groups }
  const report = process.env.INTERRUPTED_REPORT as string
  writeFileSync(`${report}.new`, JSON.stringify(started))
  renameSync(`${report}.new`, report)
  await new Promise(() => {})
})
