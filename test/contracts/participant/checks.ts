/** The contract of a participant, as checks that run against its HTTP endpoint. */
import { systemClock } from '../../../src/core/time/clock.ts'
import { STEP_HEADERS } from '../../../src/participant/http/wire.ts'
import type { ConformanceClient, ConformanceResponse } from './client.ts'
import {
  expectAccount,
  expectError,
  expectSameJson,
  expectServerError,
  expectStepResult,
} from './expectations.ts'

export interface ConformanceCheck {
  /** The required behavior, as a sentence. */
  readonly name: string
  run(client: ConformanceClient): Promise<void>
}

const NONE = { balance: 0, held: 0, applied: 0 }
const TEN = { balance: 10, held: 0, applied: 1 }

export const conformanceChecks: readonly ConformanceCheck[] = [
  {
    name: 'runs a step and returns its result',
    async run(client) {
      expectStepResult('do', await client.call('do'), { balance: 10 }, false)
      await expectAccount(client, TEN)
    },
  },
  {
    name: 'returns the stored result for a repeated step and does not run it again',
    async run(client) {
      await client.call('do')
      await client.call('do', { step: 'b', input: { amount: 5 } })
      expectStepResult('do again', await client.call('do'), { balance: 10 }, true)
      await expectAccount(client, { balance: 15, held: 0, applied: 2 })
    },
  },
  {
    name: 'runs eight concurrent duplicates once and returns the same result to all',
    async run(client) {
      const answers = await Promise.all(Array.from({ length: 8 }, () => client.call('do')))
      for (const answer of await retryBusy(answers, () => client.call('do')))
        expectSameJson('the body', answer.body, { result: { balance: 10 } })
      await expectAccount(client, TEN)
    },
  },
  {
    name: 'applies a compensation only once',
    async run(client) {
      await client.call('do')
      expectStepResult('compensate', await client.call('compensate'), { balance: 0 }, false)
      expectStepResult('compensate again', await client.call('compensate'), { balance: 0 }, true)
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'rejects a step whose compensation arrived first',
    async run(client) {
      expectStepResult('compensate', await client.call('compensate'), null, true)
      expectError('do, late', await client.call('do'), 410, 'STEP_COMPENSATED')
      expectStepResult('compensate again', await client.call('compensate'), null, true)
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'rejects a duplicate of a step that was compensated',
    async run(client) {
      await client.call('do')
      await client.call('compensate')
      expectError('do, late', await client.call('do'), 410, 'STEP_COMPENSATED')
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'leaves no effect if a step and its compensation run concurrently',
    async run(client) {
      for (let i = 0; i < 5; i++) {
        const step = `s${i}`
        const answers = await Promise.all([
          client.call('do', { step }),
          client.call('compensate', { step }),
          client.call('do', { step }),
        ])
        if (answers[1]?.status !== 200) {
          await retryBusy([answers[1] as ConformanceResponse], () => client.call('compensate', { step }))
        }
      }
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'returns the reason for a refusal and rolls the step back',
    async run(client) {
      const answer = await client.call('do', { input: { outcome: 'refuse' } })
      expectError('do', answer, 409, 'STEP_REFUSED')
      expectSameJson('error.reason', answer.body.error.reason, 'asked_to')
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'refuses a late duplicate of a refused step',
    async run(client) {
      await client.call('do', { input: { outcome: 'refuse' } })
      const answer = await client.call('do')
      expectError('do again', answer, 409, 'STEP_REFUSED')
      expectSameJson('error.reason', answer.body.error.reason, 'asked_to')
      expectStepResult('compensate', await client.call('compensate'), null, true)
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'rolls back after an unexpected error and allows a retry',
    async run(client) {
      expectServerError('do', await client.call('do', { input: { outcome: 'fail' } }))
      await expectAccount(client, NONE)
      expectStepResult('do again', await client.call('do'), { balance: 10 }, false)
      await expectAccount(client, TEN)
    },
  },
  {
    name: 'rejects an older epoch at every step of the saga',
    async run(client) {
      await client.call('do', { epoch: 2n })
      for (const [phase, step] of [
        ['do', 'a'],
        ['do', 'b'],
        ['compensate', 'a'],
        ['try', 'c'],
      ] as const) {
        const answer = await client.call(phase, { step, epoch: 1n })
        expectError(`${phase} of ${step}`, answer, 412, 'STALE_EPOCH')
        expectSameJson('error.currentEpoch', answer.body.error.currentEpoch, '2')
      }
      await expectAccount(client, TEN)
      expectStepResult('do again', await client.call('do', { epoch: 3n }), { balance: 10 }, true)
    },
  },
  {
    name: 'stores the newer epoch of a repeated call',
    async run(client) {
      await client.call('do', { epoch: 1n })
      await client.call('do', { epoch: 2n })
      expectError('do of b', await client.call('do', { step: 'b', epoch: 1n }), 412, 'STALE_EPOCH')
      await expectAccount(client, TEN)
    },
  },
  {
    name: 'keeps a separate epoch for each saga',
    async run(client) {
      await client.call('do', { epoch: 9n })
      const other = await client.call('do', { saga: `${client.saga}-2`, epoch: 1n })
      expectStepResult('do', other, { balance: 20 }, false)
      await expectAccount(client, { balance: 20, held: 0, applied: 2 })
    },
  },
  {
    name: 'supports epochs up to 2^63 - 1',
    async run(client) {
      await client.call('do', { epoch: 2n ** 63n - 1n })
      const answer = await client.call('do', { step: 'b', epoch: 2n ** 63n - 2n })
      expectError('do', answer, 412, 'STALE_EPOCH')
      expectSameJson('error.currentEpoch', answer.body.error.currentEpoch, `${2n ** 63n - 1n}`)
    },
  },
  {
    name: 'applies try and confirm once each',
    async run(client) {
      await client.call('try')
      await expectAccount(client, { balance: 0, held: 10, applied: 0 })
      await client.call('try')
      expectStepResult('confirm', await client.call('confirm'), { balance: 10 }, false)
      expectStepResult('confirm again', await client.call('confirm'), { balance: 10 }, true)
      await expectAccount(client, TEN)
    },
  },
  {
    name: 'applies try and cancel once each',
    async run(client) {
      await client.call('try')
      expectSameJson('cancel', (await client.call('cancel')).status, 200)
      expectSameJson('cancel again', (await client.call('cancel')).status, 200)
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'rejects a try whose cancel arrived first',
    async run(client) {
      expectStepResult('cancel', await client.call('cancel'), null, true)
      expectError('try, late', await client.call('try'), 410, 'STEP_COMPENSATED')
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'rejects confirm after cancel, cancel after confirm, and confirm without try',
    async run(client) {
      await client.call('try', { step: 'a' })
      await client.call('cancel', { step: 'a' })
      expectError(
        'confirm after cancel',
        await client.call('confirm', { step: 'a' }),
        410,
        'STEP_COMPENSATED',
      )
      await client.call('try', { step: 'b' })
      await client.call('confirm', { step: 'b' })
      expectError('cancel after confirm', await client.call('cancel', { step: 'b' }), 410, 'STEP_CONFIRMED')
      expectError('confirm without try', await client.call('confirm', { step: 'c' }), 410, 'STEP_NOT_TRIED')
      await expectAccount(client, TEN)
    },
  },
  {
    name: 'accepts percent-encoded names and does not confuse names that contain a slash',
    async run(client) {
      const saga = encodeURIComponent(`${client.saga} é 漢 "x"`)
      expectSameJson('do', (await client.call('do', { saga, step: '%E6%BC%A2%2F%25' })).status, 200)
      expectStepResult(
        'do again',
        await client.call('do', { saga, step: '%E6%BC%A2%2F%25' }),
        { balance: 10 },
        true,
      )
      expectStepResult(
        'do of a',
        await client.call('do', { saga: `${client.saga}/x`, step: 'y' }),
        { balance: 20 },
        false,
      )
      expectStepResult(
        'do of b',
        await client.call('do', { saga: client.saga, step: 'x/y' }),
        { balance: 30 },
        false,
      )
      expectStepResult(
        'do of c',
        await client.call('do', { saga: client.saga, step: 'compensate/do' }),
        { balance: 40 },
        false,
      )
    },
  },
  {
    name: 'rejects a missing or malformed header and writes nothing',
    async run(client) {
      const good: Record<string, string> = {
        [STEP_HEADERS.saga]: client.saga,
        [STEP_HEADERS.step]: 'a',
        [STEP_HEADERS.phase]: 'do',
        [STEP_HEADERS.epoch]: '1',
      }
      const body = JSON.stringify({ account: client.account, amount: 10 })
      for (const name of Object.keys(good)) {
        const { [name]: _, ...headers } = good
        expectError(`without ${name}`, await client.send({ headers, body }), 400, 'STEP_INVALID')
      }
      for (const [name, value] of [
        [STEP_HEADERS.epoch, '-1'],
        [STEP_HEADERS.epoch, '1.5'],
        [STEP_HEADERS.epoch, '9223372036854775808'],
        [STEP_HEADERS.phase, 'redo'],
        [STEP_HEADERS.saga, '%E6%BC'],
        [STEP_HEADERS.saga, 'x'.repeat(401)],
        [STEP_HEADERS.step, 'x'.repeat(151)],
        [STEP_HEADERS.step, 'nul%00'],
      ] as const) {
        const headers = { ...good, [name]: value }
        expectError(
          `${name}: ${value.slice(0, 20)}`,
          await client.send({ headers, body }),
          400,
          'STEP_INVALID',
        )
      }
      await expectAccount(client, NONE)
    },
  },
  {
    name: 'rejects a body that is empty or not JSON, and writes nothing',
    async run(client) {
      const headers = {
        [STEP_HEADERS.saga]: client.saga,
        [STEP_HEADERS.step]: 'a',
        [STEP_HEADERS.phase]: 'do',
        [STEP_HEADERS.epoch]: '1',
      }
      for (const body of ['', '{"account":'])
        expectError(
          `do with ${JSON.stringify(body)}`,
          await client.send({ headers, body }),
          400,
          'STEP_INVALID',
        )
      await expectAccount(client, NONE)
    },
  },
]

/** Repeats each call that got a 5xx response. Concurrent duplicates are allowed to fail with STEP_BUSY. */
async function retryBusy(
  answers: readonly ConformanceResponse[],
  again: () => Promise<ConformanceResponse>,
): Promise<ConformanceResponse[]> {
  const settled: ConformanceResponse[] = []
  for (let answer of answers) {
    for (let tries = 0; answer.status >= 500 && tries < 20; tries++) {
      await systemClock.sleep(50)
      answer = await again()
    }
    expectSameJson('the status', answer.status, 200)
    settled.push(answer)
  }
  return settled
}
