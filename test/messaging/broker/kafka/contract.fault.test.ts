import { describeBrokerContract } from '../../../contracts/broker.ts'
import { setUpOn } from '../set-up.ts'
import { describeSharedBroker } from '../shared-broker.ts'
import { describeKafka } from './cluster.ts'

await describeKafka('Kafka with one node', {}, (node) => {
  describeSharedBroker(node.url)
  describeBrokerContract('Kafka', setUpOn(node.url, node), { isShared: true, restarts: 1 })
})
