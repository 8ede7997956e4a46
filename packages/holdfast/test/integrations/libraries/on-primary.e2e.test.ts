import { expect, it } from 'vitest'
import { internalsOf } from '../../../src/api/internals.ts'
import { readOnPrimary } from '../../../src/store/on-primary.ts'
import { sql } from '../../../src/store/sql/sql.ts'
import { connect, freshPlace, setups } from './setups.ts'

// Without the `pool` option, the library itself runs this read, which contains a DELETE. Replicas need no pool.
it.for(setups)('returns the rows of a read on the primary with $version $name on $driver', async (setup) => {
  await using place = await freshPlace(setup)
  await using connected = await connect(setup, place.at, undefined, { pool: undefined })
  await connected.hf.migrate()
  const { store } = internalsOf('test', connected.hf)
  expect(await readOnPrimary(store, sql`select store_id from ${store.table('schema')}`)).toHaveLength(1)
})
