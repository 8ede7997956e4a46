/** @module-tag slow */
import { it, onTestFinished } from 'vitest'
import { startPostgres } from '#support/postgres-server'
import { holdfast } from '../../../../src/index.ts'
import { LEDGER_TIMEOUT, runLedger } from './ledger.ts'

it(
  'a shared database loses, doubles and reorders nothing in deploys, a restart and kills',
  LEDGER_TIMEOUT,
  async () => {
    const { url, start, shutDown, stop } = await startPostgres()
    onTestFinished(stop)
    const shared = holdfast(url)
    await shared.migrate()
    await shared.close()
    await runLedger('PostgreSQL', { url, start, stop: shutDown })
  },
)
