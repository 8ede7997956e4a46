import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import { linkPackages, root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { freshDatabase } from '#support/postgres'

export const BANK = `create table account as select 100 as balance; create table poll as select 0 as count`

/** Source code of a function that runs `work` in a transaction, and retries on the SQLSTATEs in `codes`. */
export const TRANSACTION = `async function transaction(begin, codes, work) {
  const client = await pool.connect()
  try {
    for (;;) {
      try {
        await client.query(begin)
        const result = await work(async (sql, values) => (await client.query(sql, values)).rows)
        await client.query('commit')
        return result
      } catch (error) {
        await client.query('rollback')
        if (!codes.includes(error.code)) throw error
      }
    }
  } finally {
    client.release()
  }
}`

/** Undoes the line wrapping of a report, so that tests can match whole messages. */
export const unwrapped = (report: string): string => report.replaceAll('\n    ', ' ')

/** A user's project with its own database. */
export async function project(sources = 'devtools/test/cli/hunt/fixtures') {
  const { url, drop } = await freshDatabase()
  const folder = tempFolder('hunt')
  onTestFinished(async () => {
    folder.remove()
    await drop()
  })
  cpSync(join(root, sources), folder.path, { recursive: true })
  mkdirSync(folder.file('node_modules'))
  linkPackages(folder.path)
  for (const name of ['pg', 'express', 'fastify', 'hono', 'libsql', 'postgres', 'typeorm', 'vitest'])
    symlinkSync(join(root, 'node_modules', name), folder.file(`node_modules/${name}`))
  function start(line: string | readonly string[], env: Record<string, string> = {}) {
    const child = spawn(
      process.execPath,
      [join(root, 'dist/cli/main.js'), ...(typeof line === 'string' ? line.split(' ') : line)],
      {
        cwd: folder.path,
        env: { PATH: process.env.PATH, DATABASE_URL: url, ...env },
      },
    )
    const output = { out: '', err: '' }
    child.stdout.on('data', (chunk) => (output.out += chunk))
    child.stderr.on('data', (chunk) => (output.err += chunk))
    const ended = once(child, 'close').then(([code]) => ({ code, ...output, all: output.err + output.out }))
    onTestFinished(() => void child.kill())
    return { child, output, ended }
  }
  type Post = (path: string, headers?: Record<string, string>) => Promise<Response>
  /** Runs `holdfast hunt` on the bank application while `click` sends requests, then simulates Ctrl-C. */
  async function clickThrough(
    click: (post: Post, pid: string) => Promise<unknown>,
    env = {},
    options = '--no-remedies',
  ) {
    await rows(BANK)
    const started = start(`hunt ${options} --store ${url} -- node bank.cjs`, env)
    await expect.poll(() => started.output.err).toMatch(/listening .*\n/)
    const [, address, pid = ''] = /listening (\S+) (\d+)/.exec(started.output.err) ?? []
    await click((path, headers = {}) => fetch(address + path, { method: 'POST', headers }), pid)
    started.child.kill('SIGINT')
    return started
  }
  /** Runs SQL and disconnects, because PostgreSQL cannot clone a database that has open sessions. */
  async function rows(text: string) {
    const client = new pg.Client(url)
    await client.connect()
    return (await client.query(text).finally(() => client.end())).rows
  }
  return {
    url,
    folder,
    rows,
    start,
    clickThrough,
    run: (line: string | readonly string[], env = {}) => start(line, env).ended,
  }
}

interface Program {
  /** Maps `METHOD /path`, or `*`, to the body of `async (body, request) => [status, json]`, which may use `q(sql, values)`. */
  readonly routes: Readonly<Record<string, string>>
  /** Source code that plays the role of the application's tests. It may use `q` and `send(route, body, headers)`. */
  readonly client: string
}

/** Writes a small application as `app.mjs`. `hunt` then searches it, on a database with this schema. */
export async function application(schema: string, { routes, client }: Program) {
  const user = await project()
  await user.rows(schema)
  const handlers = Object.entries(routes).map(
    ([route, code]) => `'${route}': async (body, request) => {\n${code}\n},`,
  )
  writeFileSync(
    user.folder.file('app.mjs'),
    `import { once } from 'node:events'
import http from 'node:http'
import { text } from 'node:stream/consumers'
import pg from 'pg'
const pool = new pg.Pool()
const q = async (sql, values) => [await pool.query(sql, values)].flat().at(-1).rows
const routes = {\n${handlers.join('\n')}\n}
const server = http.createServer(async (request, response) => {
  const route = routes[request.method + ' ' + request.url] ?? routes['*']
  const [status = 200, json = {}] = (await route(JSON.parse((await text(request)) || '{}'), request).catch(() => [500])) ?? []
  response.writeHead(status).end(JSON.stringify(json))
})
await once(server.listen(0, '127.0.0.1'), 'listening')
function send(route, body, headers) {
  const [method, path] = route.split(' ')
  return fetch('http://127.0.0.1:' + server.address().port + path, { method, headers, body: JSON.stringify(body) })
}
${client}
process.exit(0)`,
  )
  const hunt = (options = '--no-remedies', node = 'node') =>
    user.run(`hunt ${options} --store ${user.url} -- ${node} app.mjs`)
  return { ...user, hunt }
}
