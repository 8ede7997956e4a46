/** Prisma's `@updatedAt` is a `timestamp(3)` that holds UTC, whatever the time zone of the session is. */
import { mergeVersioned } from 'holdfast/lock'
import { expect, it } from 'vitest'
import { connect, freshPlace, hasServer, setups } from '../setups.ts'

it.each(setups.filter((setup) => setup.name.startsWith('prisma') && hasServer(setup)))(
  '$version $name keeps a timestamp version in UTC',
  async (setup) => {
    await using place = await freshPlace(setup)
    const at = `${place.at}?options=${encodeURIComponent('-c TimeZone=Asia/Tokyo')}`
    await using on = await connect(setup, at, 2)
    await on.db.raw(
      on.db.root,
      `create table "Note" as select 1 as id, '' as body, timestamp(3) '2020-01-01' as "updatedAt"`,
    )
    const hoursAhead = async (options: { timeZone?: 'session' }) => {
      const version = { column: 'updatedAt', kind: 'timestamp', ...options } as const
      await mergeVersioned(on.hf, 'Note', { id: 1 }, () => ({ body: 'new' }), version)
      const [row] = await on.read(
        `select round(extract(epoch from "updatedAt" - (now() at time zone 'utc')) / 3600)::int as hours from "Note"`,
      )
      return row.hours
    }
    expect(await hoursAhead({})).toBe(0)
    expect(await hoursAhead({ timeZone: 'session' })).toBe(9)
  },
)

it.each(setups.filter((setup) => setup.name === 'prisma' && hasServer(setup)))(
  '$version $name needs a view for a table with a column that it cannot read',
  async (setup) => {
    await using place = await freshPlace(setup)
    await using on = await connect(setup, place.at, 2)
    const run = (text: string) => on.db.raw(on.db.root, text)
    await run("create table note as select 1 as id, '' as body, ''::tsvector as words, 1 as version")
    await run('create view plain_note as select id, body, version from note')
    const merge = (table: string) => mergeVersioned(on.hf, table, { id: 1 }, () => ({ body: 'new' }))
    await expect(merge('note')).rejects.toThrow('tsvector')
    expect(await merge('plain_note')).toMatchObject({ version: '2', row: { body: 'new' } })
  },
)
