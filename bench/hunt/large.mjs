// An application with as many routes as its argument says. All use the same four tables, so most pairs of routes
// conflict. Every tenth route has a known race condition: it saves the whole row, as an ORM does.
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import express from 'express'
import pg from 'pg'

const TABLES = ['post', 'photo', 'video', 'poll']

/** Each returns the code of a route that has loaded `row`, and owns the column `own`. */
const SAFE = {
  show: () => 'return row',
  rank: (table) => `return q('select count(*) from ${table} where likes > $1', row.likes)`,
  like: (table) => `await q('update ${table} set likes = likes + 1 where id = $1', row.id)`,
  label: (table, own) => `await q("update ${table} set ${own} = 'new' where id = $1", row.id)`,
  claim: (table, own) =>
    `if ((await q("update ${table} set ${own} = 'taken' where id = $1 and ${own} is null returning id", row.id)).length === 0) return null`,
}
const racy = (table, own) =>
  `await q("update ${table} set ${own} = 'new', likes = $2 where id = $1", row.id, row.likes)`

const routes = Array.from({ length: Number(process.argv[2]) }, (_, at) => {
  const table = TABLES[Math.floor(at / 10) % TABLES.length]
  const [kind, codeOf] = at % 10 === 9 ? ['racy', racy] : Object.entries(SAFE)[at % 5]
  const path = `/${kind === 'racy' ? kind : 'safe'}/${kind}${at}`
  return { name: `${kind}${at}`, table, path, own: `note${at}`, code: codeOf(table, `note${at}`) }
})

// Each route needs its own lines, because routes that run the same code are searched only once.
const sourceOf = ({ name, table, code }) => `export async function ${name}(q, id) {
  const [row] = await q('select * from ${table} where id = $1', id)
  ${code}
}`
if (!existsSync('routes.mjs')) writeFileSync('routes.mjs', routes.map(sourceOf).join('\n'))
const handlers = await import(pathToFileURL('routes.mjs').href)

const pool = new pg.Pool()
const q = async (sql, ...values) => (await pool.query(sql, values)).rows
for (const table of TABLES) {
  const columns = routes.flatMap((route) => (route.table === table ? `${route.own} text` : []))
  await pool.query(`drop table if exists ${table};
    create table ${table} (${['id serial primary key', 'likes int default 0', ...columns]})`)
}

const app = express()
for (const { name, path } of routes)
  app.post(`${path}/:id`, async (request, response) => {
    const result = await handlers[name](q, request.params.id)
    response.status(result === null ? 409 : 200).json(result)
  })
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')

// As in most suites, each test has its own row.
for (const { table, path } of routes) {
  const [{ id }] = await q(`insert into ${table} default values returning id`)
  await (await fetch(`http://127.0.0.1:${server.address().port}${path}/${id}`, { method: 'POST' })).text()
}
server.close()
await pool.end()
