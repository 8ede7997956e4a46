// An application with 20 routes, whose middleware writes in each request. It has five known race conditions.
import { once } from 'node:events'
import express from 'express'
import pg from 'pg'

const pool = new pg.Pool()
const rowsOf = async (sql, ...values) => (await pool.query(sql, values)).rows
const TABLES = ['post', 'photo', 'video', 'poll']

const app = express()
app.use(async function countVisit(request, _, next) {
  const [visitor] = await rowsOf('select visits from visitor where name = $1', request.headers.authorization)
  await rowsOf(
    'update visitor set visits = $2 where name = $1',
    request.headers.authorization,
    visitor.visits + 1,
  )
  next()
})

for (const table of TABLES) {
  const withRow = (act) => async (request, response) => {
    const [row] = await rowsOf(`select * from ${table} where id = $1`, request.params.id)
    response.status(row === undefined ? 404 : 200).json(row && (await act(row)))
  }
  const rename = ({ id, likes }) =>
    rowsOf(`update ${table} set title = 'new', likes = $2 where id = $1`, id, likes)
  app.get(
    `/${table}/:id`,
    withRow((row) => row),
  )
  app.get(
    `/${table}/:id/rank`,
    withRow(({ likes }) => rowsOf(`select count(*) from ${table} where likes > $1`, likes)),
  )
  app.post(
    `/${table}/:id/like`,
    withRow(({ id }) => rowsOf(`update ${table} set likes = likes + 1 where id = $1`, id)),
  )
  app.post(
    `/${table}/:id/hide`,
    withRow(({ id }) => rowsOf(`update ${table} set is_hidden = true where id = $1`, id)),
  )
  app.post(`/${table}/:id/rename`, withRow(rename))
}

await pool.query(`drop table if exists visitor, ${TABLES};
  create table visitor (name text primary key, visits int not null default 0)`)
for (const table of TABLES)
  await pool.query(
    `create table ${table} (id serial primary key, title text, likes int default 0, is_hidden bool)`,
  )
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')

// As in most suites, each test has its own user and its own row.
for (const table of TABLES)
  for (const [method, action] of [
    ['GET', ''],
    ['GET', '/rank'],
    ['POST', '/like'],
    ['POST', '/hide'],
    ['POST', '/rename'],
  ]) {
    const [{ id }] = await rowsOf(`insert into ${table} (title) values ('old') returning id`)
    const [{ name }] = await rowsOf('insert into visitor (name) values ($1) returning name', `${table}-${id}`)
    const url = `http://127.0.0.1:${server.address().port}/${table}/${id}${action}`
    await (await fetch(url, { method, headers: { authorization: name } })).text()
  }
server.close()
await pool.end()
