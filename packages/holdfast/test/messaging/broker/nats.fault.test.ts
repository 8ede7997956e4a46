import { describeBrokerContract } from '../../../../../test/contracts/broker.ts'
import { describeWith, natsServer, ownNats } from '../../../../../test/support/servers.ts'
import { setUpOn } from './set-up.ts'

const own = await ownNats()

describeWith(own ?? (await natsServer()), 'NATS JetStream', (url) => {
  describeBrokerContract('NATS JetStream', setUpOn(url, own), { restarts: own === undefined ? 0 : 2 })
})
