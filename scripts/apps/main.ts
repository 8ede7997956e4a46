/** Installs, migrates and starts an example application on temporary servers. Ctrl-C removes the servers. */
import { spawn } from 'node:child_process'
import { startPostgres } from '#support/postgres-server'
import { openRunFolder } from '#support/run-folder'
import { rabbitmqServer, stopSharedServers } from '#support/servers'
import { APPS, folderOf, install, npm, pack } from './install.ts'

const app = APPS.find((name) => name.startsWith(`${process.argv[2]}-`))
if (app === undefined) {
  console.error('Usage: npm run example -- nestjs | fastify')
  process.exit(64)
}

const folder = openRunFolder()
process.once('exit', () => {
  stopSharedServers(folder.path)
  folder.remove()
})
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => process.exit(0))

console.log(`Installing and compiling examples/apps/${app}`)
await install(app, await pack(folder.path))

const postgres = await startPostgres()
console.log(`Started ${postgres.description}`)
const rabbitmq = app === 'nestjs-prisma' ? await rabbitmqServer() : undefined
if (rabbitmq && 'missing' in rabbitmq) console.log(`Using a queue in PostgreSQL: ${rabbitmq.missing}`)

// Override the inherited URLs, which may point to servers with real data.
const env = {
  ...process.env,
  DATABASE_URL: postgres.url,
  AMQP_URL: rabbitmq && 'url' in rabbitmq ? rabbitmq.url : undefined,
  HOST: '127.0.0.1',
  PORT: process.env.PORT ?? '3000',
}
await npm(folderOf(app), ['run', 'migrate'], env)

const url = `http://${env.HOST}:${env.PORT}`
console.log(`
The database is ${postgres.url}. Ctrl-C deletes it. In another terminal:

  curl ${url}/orders -H 'idempotency-key: 1' -H 'content-type: application/json' -d '{"show":"hamlet","seats":2,"card":"visa"}'
  curl ${url}/tickets

Read next: examples/apps/${app}/src/${app === 'nestjs-prisma' ? 'shop.service.ts' : 'shop.ts'}
`)
const child = spawn(process.execPath, ['dist/main.js'], { cwd: folderOf(app), env, stdio: 'inherit' })
process.prependOnceListener('exit', () => child.kill('SIGKILL'))
child.once('exit', (code) => process.exit(code ?? 1))
