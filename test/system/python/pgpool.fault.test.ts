/** Pgpool-II sends a transaction's reads to the standby until that transaction has written. */
import { expect, it } from 'vitest'
import { openHoldfast } from '#support/database/open-holdfast'
import { startPgpool } from '#support/database/pgpool'
import { rowsOf } from '../../api/incidents/server.ts'
import { runPython } from './python.ts'

const PROGRAM = `
import asyncio, sys
import asyncpg, psycopg, psycopg2
from holdfast_client import aio, publish

OPTIONS = [{"id": "own"}, {"order": "commit"}, {"delay_ms": 1000}, {}]

# Each call is the first statement of its transaction. The second round no longer checks the schema's version.
for connect in (psycopg.connect, psycopg2.connect):
    for options in OPTIONS * 2:
        with connect(sys.argv[1]) as db:
            publish(db, "orders", "shipped", 1, key="o-1", **options)

async def main():
    db = await asyncpg.connect(sys.argv[1])
    for options in OPTIONS * 2:
        async with db.transaction():
            await aio.publish(db, "orders", "shipped", 1, key="o-1", **options)

asyncio.run(main())

# The lock of order="commit" only orders the events if it is on the primary.
with psycopg.connect(sys.argv[1]) as db, psycopg.connect(sys.argv[2]) as primary:
    publish(db, "orders", "shipped", 1, key="o-1", order="commit")
    print(*primary.execute("select count(*) from pg_locks where locktype = 'advisory'").fetchone())`

it('publishes behind Pgpool-II in a transaction that has not written yet', async () => {
  await using pgpool = await startPgpool()
  const hf = openHoldfast(pgpool.primaryUrl)
  await hf.migrate().finally(() => hf.close())
  await pgpool.catchUp()
  expect(await runPython('-c', PROGRAM, pgpool.url, pgpool.primaryUrl)).toBe('1\n')
  const stored = 'select from holdfast.holdfast_outbox union all select from holdfast.holdfast_outbox_later'
  expect(await rowsOf(pgpool.primaryUrl, stored)).toHaveLength(25)
})

const SAVEPOINTS = `
import asyncio, sys
from contextlib import suppress
import asyncpg, psycopg, psycopg2
from holdfast_client import aio, once

def fail():
    raise KeyError

for connect in (psycopg.connect, psycopg2.connect):
    db = connect(sys.argv[1])
    for n in range(8):
        key = f"{connect.__module__} {n}"
        for work in (fail, lambda: db.cursor().execute("insert into holdfast.holdfast_fence default values")):
            with suppress(KeyError, psycopg.IntegrityError, psycopg2.IntegrityError):
                once(db, key, work, scope="ann")
        assert once(db, key, lambda: n, scope="ann") == n
        db.commit()

async def main():
    for connect in (asyncpg.connect, psycopg.AsyncConnection.connect):
        db = await connect(sys.argv[1])
        for n in range(8):
            key = f"async {connect.__module__} {n}"
            async with db.transaction():
                with suppress(KeyError):
                    await aio.once(db, key, fail, scope="ann")
                assert await aio.once(db, key, lambda: n, scope="ann") == n
        await db.close()

asyncio.run(main())`

it('releases and rolls back the savepoint of once on the same servers that have opened it', async () => {
  await using pgpool = await startPgpool()
  const hf = openHoldfast(pgpool.primaryUrl)
  await hf.migrate().finally(() => hf.close())
  await pgpool.catchUp()
  await runPython('-c', SAVEPOINTS, pgpool.url)
  expect(await rowsOf(pgpool.primaryUrl, 'select from holdfast.holdfast_idempotency_record')).toHaveLength(32)
})
