import { afterAll, it } from 'vitest'
import { describeWith, type OwnServer, ownNats } from '#support/servers'
import { LEDGER_TIMEOUT, runLedger } from './ledger.ts'

const server = await ownNats()
afterAll(() => server?.kill())

describeWith(server ?? { missing: 'nats-server is not installed' }, 'NATS', () => {
  it(
    'does not lose, duplicate or reorder messages during deploys, a restart and crashes',
    LEDGER_TIMEOUT,
    () => runLedger('NATS', server as OwnServer),
  )
})
