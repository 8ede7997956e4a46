import { setUpOn } from '../broker/set-up.ts'
import { describeBrokerContract } from '../contracts/broker.ts'
import { describeKafka } from './cluster.ts'

await describeKafka('one node', {}, (node) => {
  describeBrokerContract('Kafka', setUpOn(node.url, node), { restarts: 1 })
})
