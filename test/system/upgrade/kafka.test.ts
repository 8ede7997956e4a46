/** @module-tag slow */
import { afterAll, it } from 'vitest'
import { kafkaIsMissing, ownKafka } from '#support/kafka'
import { describeWith } from '#support/servers'
import { upgradeThroughBroker } from './through-broker.ts'

const missing = kafkaIsMissing()
const [node] = missing === undefined ? await ownKafka() : []
afterAll(() => node?.kill())

describeWith(node ?? { missing: String(missing) }, 'Kafka', (url) => {
  it('delivers the messages of each release to the other, once and in order', () => upgradeThroughBroker(url))
})
