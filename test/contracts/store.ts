/** The contract suite that every store adapter must pass. */
import { setFailpointHook } from '../../src/core/diagnostics/failpoint.ts'
import { describeCommitAndRollback } from './store/commit-and-rollback.ts'
import type { StoreFixture, StoreUnderTest } from './store/fixture.ts'
import { describeHooks } from './store/hooks.ts'
import { describeMigrations } from './store/migrations.ts'
import { describeNestedTransactions } from './store/nested-transactions.ts'
import { describeRetries } from './store/retries.ts'
import { describeRowLocks } from './store/row-locks.ts'
import { describeTimeoutsAndAborts } from './store/timeouts-and-aborts.ts'
import { describeUnknownCommits } from './store/unknown-commits.ts'
import type { TestKit } from './test-kit.ts'

export type { StoreUnderTest } from './store/fixture.ts'

/**
 * Registers the tests. `open` must return two stores on one empty database. It is called before each test,
 * and its result is closed afterwards.
 */
export function describeStoreContract(kit: TestKit, name: string, open: () => Promise<StoreUnderTest>): void {
  kit.describe(`store contract: ${name}`, () => {
    let opened: StoreUnderTest
    kit.beforeEach(async () => {
      opened = await open()
      await opened.store.execute('create table item (id varchar(100) primary key, amount bigint not null)')
    })
    kit.afterEach(async () => {
      setFailpointHook(undefined)
      await opened.close()
    })
    const fixture: StoreFixture = {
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
    describeCommitAndRollback(kit, fixture)
    describeNestedTransactions(kit, fixture)
    describeHooks(kit, fixture)
    describeRetries(kit, fixture)
    describeTimeoutsAndAborts(kit, fixture)
    describeUnknownCommits(kit, fixture)
    describeRowLocks(kit, fixture)
    describeMigrations(kit, fixture)
  })
}
