/** On SQLite, some libraries lend Holdfast their own connection. It must be as safe as those that Holdfast opens. */
import { rmSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { internalsOf } from '../../../../src/api/internals.ts'
import { connect, createTables, freshPlace, setups } from '../setups.ts'

describe.each(setups.filter(({ driver }) => driver === 'sqlite'))('$version $name', (setup) => {
  it('commits with synchronous = FULL, even if the application has set NORMAL', async () => {
    await using place = await freshPlace(setup)
    await using on = await connect(setup, place.at, undefined)
    await on.db.raw(on.db.root, 'pragma synchronous = normal')
    await createTables(on)
    const { store } = internalsOf('test', on.hf)
    const [row] = await store.transaction((tx) => tx.query('select synchronous from pragma_synchronous'))
    expect(Number(row?.synchronous)).toBe(2)
  })

  it('confirms no commit after the log was deleted', async () => {
    await using place = await freshPlace(setup)
    await using on = await connect(setup, place.at, undefined)
    await on.db.raw(on.db.root, 'pragma journal_mode = wal')
    await createTables(on)
    await on.hf.transaction(async (tx) => on.mark(tx, 'before'))
    rmSync(`${place.at}-wal`)
    for (const name of ['after', 'again'])
      await expect(on.hf.transaction(async (tx) => on.mark(tx, name))).rejects.toMatchObject({
        code: 'STORE_UNAVAILABLE',
        outcome: 'not-applied',
        message: expect.stringContaining('write-ahead log was deleted'),
      })
  })
})
