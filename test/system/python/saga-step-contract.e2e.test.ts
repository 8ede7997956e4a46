/** @module-tag slow */
import { isListening } from '#support/ports'
import { until } from '#support/wait'
import { describeSagaStepContract, linkOverTcp } from '../../contracts/saga-step.ts'
import { startPython } from './python.ts'

for (const kind of ['http', 'thrift'] as const)
  describeSagaStepContract(`s.${kind} to Python`, async (situation) => {
    const port = Number(await startPython('bank_service.py', situation.bank.url, kind).firstLine)
    await until(() => isListening(port))
    return linkOverTcp(situation, kind, port)
  })
