/** @module-tag slow */
import { vi } from 'vitest'
import { describeWith, ownRabbitmq, rabbitmqServer } from '#support/servers'
import { describeBrokerContract } from '../../contracts/broker.ts'
import { setUpOn } from './set-up.ts'
import { describeSharedBroker } from './shared-broker.ts'

vi.setConfig({ testTimeout: 90_000 }) // RabbitMQ takes up to ten seconds to start again

const own = await ownRabbitmq()

describeWith(own ?? (await rabbitmqServer()), 'RabbitMQ', (url) => {
  describeSharedBroker(url)
  describeBrokerContract('RabbitMQ', setUpOn(url, own), {
    isShared: true,
    restarts: own === undefined ? 0 : 1,
  })
})
