/** @module-tag slow */
import { it, onTestFinished } from 'vitest'
import { startPostgres } from '#support/postgres-server'
import { holdfast } from '../../../../src/index.ts'
import { LEDGER_TIMEOUT, runLedger } from './ledger.ts'

it(
  'a shared database does not lose, duplicate or reorder messages during deploys, a restart and crashes',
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
