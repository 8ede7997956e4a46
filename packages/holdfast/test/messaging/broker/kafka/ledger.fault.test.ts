import { it } from 'vitest'
import { LEDGER_TIMEOUT, runLedger } from '../ledger/ledger.ts'
import { describeKafka } from './cluster.ts'

await describeKafka('one node', {}, (node) => {
  it('loses, doubles and reorders nothing in deploys, a restart and kills', LEDGER_TIMEOUT, () =>
    runLedger('Kafka', node),
  )
})
