/** The contract that leases, idempotency records and fences must satisfy on every store. */

import { migrations } from '../../src/migrations/index.ts'
import { migrate } from '../../src/store/migrations/migration-runner.ts'
import { describeFence } from './base/fence.ts'
import type { BaseUnderTest } from './base/fixture.ts'
import { describeIdempotencyRecords } from './base/idempotency-records.ts'
import { describeLease } from './base/lease.ts'
import type { TestKit } from './test-kit.ts'

export type { BaseUnderTest } from './base/fixture.ts'

/** Registers the contract tests. `open` must return an empty database, which is closed after each test. */
export function describeBaseContract(kit: TestKit, name: string, open: () => Promise<BaseUnderTest>): void {
  kit.describe(`base contract: ${name}`, () => {
    let opened: BaseUnderTest
    kit.beforeEach(async () => {
      opened = await open()
      await migrate(opened.store, migrations)
    })
    kit.afterEach(() => opened.close())
    const fixture: BaseUnderTest = {
      get store() {
        return opened.store
      },
      get other() {
        return opened.other
      },
      withClock: (clock) => opened.withClock(clock),
      close: () => opened.close(),
    }
    describeLease(kit, fixture)
    describeIdempotencyRecords(kit, fixture)
    describeFence(kit, fixture)
  })
}
