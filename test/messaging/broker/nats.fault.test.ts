/** @module-tag slow */
import { describeWith, natsServer, ownNats } from '#support/servers'
import { describeBrokerContract } from '../../contracts/broker.ts'
import { setUpOn } from './set-up.ts'
import { describeSharedBroker } from './shared-broker.ts'

const own = await ownNats()

describeWith(own ?? (await natsServer()), 'NATS JetStream', (url) => {
  describeSharedBroker(url)
  describeBrokerContract('NATS JetStream', setUpOn(url, own), {
    isShared: true,
    restarts: own === undefined ? 0 : 2,
  })
})
