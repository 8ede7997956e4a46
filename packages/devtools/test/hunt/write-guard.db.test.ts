import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { freshPool } from '../../../../test/support/postgres.ts'
import { WriteGuard } from '../../src/hunt/write-guard.ts'

it('guards new and partitioned tables, and lets the command copy the database', async () => {
  await using database = await freshPool()
  const guard = new WriteGuard(() => new pg.Client(database.url) as never)
  onTestFinished(() => guard.stop())
  const query = (text: string) => database.pool.query(text)
  await guard.start()
  await query('create table t (n int) partition by list (n); create table rest partition of t default')
  await guard.start()
  for (const text of ['insert into t values (1)', 'delete from rest', 'truncate t'])
    await expect(query(text)).rejects.toMatchObject({ code: '25006' })
  const name = new URL(database.url).pathname.slice(1)
  await query(`create database ${name}_copy template ${name}`)
  await query(`drop database ${name}_copy`)
})
