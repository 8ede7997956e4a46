/** What every store must do, written once; each adapter runs it. */
import { setFailpointHook } from '../../src/core/failpoint.ts'
import { migrate, storeTables } from '../../src/store/index.ts'
import { checkSuite, type TestKit } from '../../src/testing/test-kit.ts'
import { describeBoundsAndAborts } from './store/bounds-and-aborts.ts'
import { describeCommitAndRollback } from './store/commit-and-rollback.ts'
import { describeHooks } from './store/hooks.ts'
import { describeMigrations } from './store/migrations.ts'
import { describeNestedTransactions } from './store/nested-transactions.ts'
import { describeRetries } from './store/retries.ts'
import { describeRowLocks } from './store/row-locks.ts'
import type { StoreScene, StoreUnderTest } from './store/scene.ts'
import { describeUnknownCommits } from './store/unknown-commits.ts'

export type { StoreUnderTest } from './store/scene.ts'

/**
 * Registers the tests that every store passes. `open` gives an empty database with two stores on it; each test closes
 * what it opened.
 */
export function describeStoreContract(kit: TestKit, name: string, open: () => Promise<StoreUnderTest>): void {
  checkSuite('describeStoreContract', kit, name, open, 'beforeEach', 'afterEach')
  kit.describe(`store contract: ${name}`, () => {
    let opened: StoreUnderTest
    kit.beforeEach(async () => {
      opened = await open()
      await migrate(opened.store, [storeTables])
      await opened.store.execute('create table item (id varchar(100) primary key, amount bigint not null)')
    })
    kit.afterEach(async () => {
      setFailpointHook(undefined)
      await opened.close()
    })
    const scene: StoreScene = {
      get store() {
        return opened.store
      },
      get other() {
        return opened.other
      },
      async ids() {
        const rows = await opened.other.query<{ id: string }>('select id from item order by id')
        return rows.map((row) => row.id)
      },
    }
    describeCommitAndRollback(kit, scene)
    describeNestedTransactions(kit, scene)
    describeHooks(kit, scene)
    describeRetries(kit, scene)
    describeBoundsAndAborts(kit, scene)
    describeUnknownCommits(kit, scene)
    describeRowLocks(kit, scene)
    describeMigrations(kit, scene)
  })
}
