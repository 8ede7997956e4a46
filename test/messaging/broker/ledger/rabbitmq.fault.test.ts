import { afterAll, it } from 'vitest'
import { describeWith, type OwnServer, ownRabbitmq } from '#support/servers'
import { LEDGER_TIMEOUT, runLedger } from './ledger.ts'

const server = await ownRabbitmq()
afterAll(() => server?.kill())

describeWith(server ?? { missing: 'rabbitmq-server is not installed' }, 'RabbitMQ', () => {
  it(
    'does not lose, duplicate or reorder messages during deploys, a restart and crashes',
    LEDGER_TIMEOUT,
    () => runLedger('RabbitMQ', server as OwnServer),
  )
})
