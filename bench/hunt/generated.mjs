// An application that calls each of its 40 endpoints once. It has 20 tables and ten known race conditions.
import { once } from 'node:events'
import express from 'express'
import pg from 'pg'

const pool = new pg.Pool()

const PATTERNS = [
  async function lostUpdate(db, table, lock) {
    const { rows } = await db.query(`select n from ${table} where id = $1 ${lock}`, [1])
    await db.query(`update ${table} set n = $2 where id = $1`, [1, rows[0].n + 1])
  },
  async function phantom(db, table, lock) {
    await db.query(`select from ${table} where id = $1 ${lock}`, [1])
    const { rowCount } = await db.query(`select id from ${table}`)
    if (rowCount < 3) await db.query(`insert into ${table} (n) values (0)`)
  },
  async function nextNumber(db, table, lock) {
    await db.query(`select from ${table} where id = $1 ${lock}`, [1])
    const { rows } = await db.query(`select max(n) from ${table}`)
    await db.query(`insert into ${table} (n) values ($1)`, [rows[0].max + 1])
  },
]

const app = express()
const requests = []
for (let at = 0; at < 20; at += 1) {
  const [table, isRacy] = [`t${at}`, at % 2 === 0]
  const path = `/${isRacy ? 'racy' : 'safe'}/${table}`
  await pool.query(`drop table if exists ${table}; create table ${table} (id serial primary key, n int);
    insert into ${table} (n) values (1), (2)`)
  app.get(path, async (_, response) => response.json((await pool.query(`select sum(n) from ${table}`)).rows))
  app.post(path, async (_, response) => {
    const db = await pool.connect()
    try {
      await db.query('begin')
      await PATTERNS[at % PATTERNS.length](db, table, isRacy ? '' : 'for update')
    } finally {
      await db.query('commit').finally(() => db.release())
    }
    response.end()
  })
  requests.push(['POST', path], ['GET', path])
}
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')
for (const [method, path] of requests)
  await (await fetch(`http://127.0.0.1:${server.address().port}${path}`, { method })).text()
server.close()
await pool.end()
