import { describeBrokerContract } from '../../../../../../test/contracts/broker.ts'
import { setUpOn } from '../set-up.ts'
import { describeKafka } from './cluster.ts'

await describeKafka('one node', {}, (node) => {
  describeBrokerContract('Kafka', setUpOn(node.url, node), { restarts: 1 })
})
