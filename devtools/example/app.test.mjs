import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { pool, server } from './app.mjs'

test('withdraws money', async (t) => {
  await pool.query(`create table if not exists account (id text primary key, balance int not null);
                    delete from account; insert into account values ('ada', 100)`)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => Promise.all([server.close(), pool.end()]))

  const { status } = await fetch(`http://127.0.0.1:${server.address().port}/withdraw`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ account: 'ada', amount: 30 }),
  })

  assert.equal(status, 204)
  assert.deepEqual((await pool.query('select balance from account')).rows, [{ balance: 70 }])
})
