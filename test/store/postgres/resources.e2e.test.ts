/** If the server runs out of a resource, the error names that resource and reports the rollback. */
import { holdfast, silentLog, sql } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import pg from 'pg'
import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { startPostgres } from '#support/postgres-server'

/** The trigger raises the error of a full disk, either in the statement or during COMMIT. */
const FULL_DISK = (timing: string) => `
  create function fail() returns trigger language plpgsql as $$ begin raise 'no space' using errcode = 'disk_full'; end $$;
  create table item (id integer);
  create constraint trigger fail after insert on item ${timing} for each row execute function fail();
  create constraint trigger fail after insert on holdfast.holdfast_work ${timing} for each row execute function fail()`

it.each(['not deferrable', 'initially deferred'])(
  'reports a full disk (%s) as not applied',
  async (timing) => {
    await using fresh = await freshHoldfast('postgres', { log: silentLog })
    const client = new pg.Client(fresh.url)
    await client.connect()
    await client.query(FULL_DISK(timing)).finally(() => client.end())
    const full = {
      code: 'STORE_UNAVAILABLE',
      outcome: 'not-applied',
      message: expect.stringContaining('disk space'),
    }
    await expect(fresh.query(sql`insert into item values (1)`)).rejects.toMatchObject(full)
    await expect(fresh.hf.job('job', () => {}).start(fresh.hf)).rejects.toMatchObject(full)
  },
)

it('names the reason if the server ends the connection during COMMIT', async () => {
  await using fresh = await freshHoldfast('postgres', { log: silentLog })
  await fresh.query(`create function fail() returns trigger language plpgsql
    as $$ begin perform pg_terminate_backend(pg_backend_pid()), pg_sleep(60); end $$`)
  await fresh.query('create table item (id integer)')
  await fresh.query(
    'create constraint trigger fail after insert on item initially deferred for each row execute function fail()',
  )
  await expect(fresh.query('insert into item values (1)')).rejects.toMatchObject({
    code: 'COMMIT_UNKNOWN',
    message: expect.stringMatching(/^COMMIT was interrupted \(PostgreSQL is shutting down/),
  })
})

it('names max_prepared_transactions if its slots are full', async () => {
  await using server = await startPostgres({ max_prepared_transactions: '1' })
  const hf = holdfast(server.url, { log: silentLog })
  await using _ = { [Symbol.asyncDispose]: () => hf.close() }
  await hf.migrate()
  const client = new pg.Client(server.url)
  await client.connect()
  await client.query("begin; prepare transaction 'of another program'").finally(() => client.end())
  await using other = await freshHoldfast('postgres', { log: silentLog })
  const twoPhase = createTwoPhase(other.hf, { full: hf, other: other.hf })
  const error = await twoPhase
    .transaction(async (txs) => {
      for (const tx of [txs.full, txs.other]) await tx.execute('create table item (id integer)')
    })
    .catch((error) => error)
  expect(error).toMatchObject({ outcome: 'not-applied' })
  expect(`${error.message} ${error.cause?.message}`).toContain('raise max_prepared_transactions')
})
