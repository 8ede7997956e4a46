import { it } from 'vitest'
import { followGuide } from '../../../system/docs/follow-guide.ts'
import { describeKafka, hostOf } from './cluster.ts'

await describeKafka('the Kafka guide', {}, ({ url }) => {
  const packages = ['libsql', 'zod', '@platformatic/kafka']
  it('prints the output that it shows', () =>
    followGuide({ page: 'services/brokers', tab: 'Kafka', packages, env: { KAFKA_BROKERS: hostOf(url) } }))
})
