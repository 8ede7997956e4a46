import { it } from 'vitest'
import { LEDGER_TIMEOUT, runLedger } from '../ledger/ledger.ts'
import { describeKafka } from './cluster.ts'

await describeKafka('Kafka with one node', {}, (node) => {
  it(
    'does not lose, duplicate or reorder messages during deploys, a restart and crashes',
    LEDGER_TIMEOUT,
    () => runLedger('Kafka', node),
  )
})
