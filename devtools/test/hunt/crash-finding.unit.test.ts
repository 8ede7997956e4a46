/** If a crash seems to leave a request half done but the rerun is inconclusive, the request must not pass. */
import { expect, it } from 'vitest'
import type { RecordedCall } from '../../src/hunt/model.ts'
import type { CrashVerdict } from '../../src/hunt/search/crash-check.ts'
import { checkForCrash } from '../../src/hunt/search/crash-finding.ts'

const call: RecordedCall = {
  id: 0,
  name: 'POST /pay',
  script: '',
  isTest: false,
  atMs: 0,
  status: 200,
  request: { method: 'POST', url: '/pay', headers: {}, body: '', encoding: 'utf8' },
  statements: [],
  database: undefined,
  state: { tables: {}, sequences: {} },
  commits: 2,
  obstacles: new Set(),
}

const HALF_DONE: CrashVerdict = {
  kind: 'checked',
  leavesRowsOut: true,
  halfDone: {
    left: ['insert into key'],
    missing: ['insert into payment'],
    retry: undefined,
    affected: undefined,
    cause: 'early key',
    writes: [],
  },
}
const MISSED_LATE_WRITE: CrashVerdict = { kind: 'checked', leavesRowsOut: false }
const REPAIRED: CrashVerdict = { kind: 'checked', leavesRowsOut: true }
const SERVER_DIED: CrashVerdict = { kind: 'unknown', reason: 'the application stopped replying' }

/**
 * Runs the crash check on a fake host that returns `verdicts` in order. The finding counts as accepted, so that no
 * file is written.
 */
function check(...verdicts: CrashVerdict[]) {
  const host = { secrets: [], checkCrash: async () => verdicts.shift() }
  const context = {
    host,
    calls: [call],
    known: [],
    accepted: { has: () => true },
    pair: { id: call.name },
    project: {},
  }
  return checkForCrash(call, context as never)
}

it('retries the confirmation if a rerun missed a write that came after the response', async () => {
  const result = await check(HALF_DONE, MISSED_LATE_WRITE, HALF_DONE)
  expect(result?.findings).toHaveLength(1)
})

it('has no result if some commits were not checked in time', async () => {
  expect(await check({ kind: 'checked', leavesRowsOut: false, isUnfinished: true })).toBeUndefined()
})

it.each([MISSED_LATE_WRITE, SERVER_DIED])(
  'returns unknown if both attempts to confirm the finding return %j',
  async (verdict) => {
    expect(await check(HALF_DONE, verdict, verdict)).toEqual({
      kind: 'unknown',
      reason: 'could not confirm that a crash leaves POST /pay half done',
      findings: [],
    })
  },
)

it('passes with a remark if background work repairs the rows that a crash left behind', async () => {
  expect(await check(HALF_DONE, REPAIRED)).toMatchObject({ kind: 'clean', remarks: [expect.any(String)] })
})
