/**
 * Tests statements that are sent after a two-phase commit branch has ended. connections.fault.test.ts covers
 * all libraries.
 */
import { createTwoPhase } from 'holdfast/two-phase'
import { afterEach, expect, it } from 'vitest'
import type { Foreign } from '#support/foreign'
import { failpoints } from '../../../src/api/testing/index.ts'
import { connect, createTables, freshPlace, setups } from './setups.ts'

afterEach(() => failpoints.reset())

// On pg, the ended scope rejects the statement. On Kysely, the gate of the connection and the guard of the
// library's transaction each reject it independently.
it.each(setups.filter(({ name, driver }) => ['pg', 'kysely'].includes(name) && driver === 'pg'))(
  'a late statement of $name does not autocommit after its branch has been prepared',
  async (setup) => {
    await using here = await freshPlace(setup)
    await using there = await freshPlace(setup)
    await using log = await connect(setup, here.at, 4)
    await using branch = await connect(setup, there.at, 4)
    await Promise.all([log, branch].map(createTables))
    let forgotten: Foreign
    failpoints.arm('two-phase.prepared', async () => {
      await Promise.allSettled([branch.mark(forgotten, 'forgotten')])
      throw new Error('undone')
    })
    const transfer = createTwoPhase(log.hf, { log: log.hf, branch: branch.hf }).transaction(async (tx) => {
      forgotten = tx.branch
      await branch.mark(tx.branch, 'awaited')
    })
    await expect(transfer).rejects.toThrow('undone')
    expect(await branch.marks()).toEqual([])
  },
)
