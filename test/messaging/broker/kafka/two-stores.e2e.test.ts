/** @module-tag slow */
import { openBroker } from '../open-broker.ts'
import { describeTwoStores } from '../two-stores/suite.ts'
import { describeKafka } from './cluster.ts'

await describeKafka('Kafka with one node', {}, ({ url }) => {
  describeTwoStores(async () => async () => (await openBroker(url)).broker)
})
