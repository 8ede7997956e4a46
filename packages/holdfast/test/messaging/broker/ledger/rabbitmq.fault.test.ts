import { afterAll, it } from 'vitest'
import { describeWith, type OwnServer, ownRabbitmq } from '#support/servers'
import { LEDGER_TIMEOUT, runLedger } from './ledger.ts'

const server = await ownRabbitmq()
afterAll(() => server?.kill())

describeWith(server ?? { missing: 'rabbitmq-server is not installed' }, 'RabbitMQ', () => {
  it('loses, doubles and reorders nothing in deploys, a restart and kills', LEDGER_TIMEOUT, () =>
    runLedger('RabbitMQ', server as OwnServer),
  )
})
