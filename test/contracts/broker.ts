import { afterEach, beforeEach, describe } from 'vitest'
import type { Broker } from '../../src/messaging/broker/broker.ts'
import { describeCrashes } from './broker/crashes.ts'
import { describeDelivery } from './broker/delivery.ts'
import type { BrokerFixture, BrokerSetup } from './broker/fixture.ts'
import { describeForeign } from './broker/foreign.ts'
import { describeRefusals } from './broker/refusals.ts'
import { describeSettling } from './broker/settling.ts'

export type { BrokerServer, BrokerSetup } from './broker/fixture.ts'

export interface BrokerContractOptions {
  /**
   * How often the last test kills and restarts the server. Use 0 if there is no server that the tests may
   * kill. The restart tests are then omitted.
   */
  readonly restarts: number
  /** False if the broker keeps no record of deliveries, so that `redelivered` is never true. */
  readonly marksRedeliveries?: boolean
  /** True if other programs can create topics and write records. */
  readonly isShared?: boolean
}

/**
 * Defines the tests that every broker adapter must pass against a real server.
 *
 * `setUp` is called once per test. Topics and groups have random names, so a shared server is fine.
 */
export function describeBrokerContract(
  name: string,
  setUp: () => Promise<BrokerSetup>,
  { restarts, marksRedeliveries = true, isShared = false }: BrokerContractOptions,
): void {
  describe(`broker contract: ${name}`, () => {
    let setup: BrokerSetup | undefined
    const brokers: Broker[] = []

    beforeEach(async () => {
      setup = await setUp()
    })
    afterEach(async () => {
      for (const broker of brokers.splice(0)) await broker.close()
      await setup?.dispose()
      setup = undefined
    })
    const fixture: BrokerFixture = {
      get setup() {
        return setup as BrokerSetup
      },
      async open(options) {
        const broker = await fixture.setup.open(options)
        brokers.push(broker)
        return broker
      },
    }
    describeDelivery(fixture)
    describeSettling(fixture, marksRedeliveries)
    describeRefusals(fixture)
    if (isShared) describeForeign(fixture)
    describeCrashes(fixture, restarts)
  })
}
