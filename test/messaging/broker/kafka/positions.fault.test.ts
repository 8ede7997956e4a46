import { describePositions } from '../positions/suite.ts'
import { asOperator, describeKafka } from './cluster.ts'
import * as driver from './driver.ts'

await describeKafka('Kafka with one node', {}, ({ url }) => {
  describePositions(url, () => asOperator(url, (c) => driver.deleteGroupsV2.api.async(c, ['billing'])))
})
