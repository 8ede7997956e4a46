import { afterAll, it } from 'vitest'
import { describeWith, type OwnServer, ownNats } from '#support/servers'
import { LEDGER_TIMEOUT, runLedger } from './ledger.ts'

const server = await ownNats()
afterAll(() => server?.kill())

describeWith(server ?? { missing: 'nats-server is not installed' }, 'NATS', () => {
  it('loses, doubles and reorders nothing in deploys, a restart and kills', LEDGER_TIMEOUT, () =>
    runLedger('NATS', server as OwnServer),
  )
})
