import { describe, expect, it } from 'vitest'
import type { RunOutcome } from '../../../src/race/oracle/outcome.ts'
import { SerialOracle } from '../../../src/race/oracle/serial-oracle.ts'
import { isDatabaseRefusal, isRefusal, isRefusingResponse } from '../../../src/race/refusal.ts'
import type { Step } from '../../../src/race/scheduler/task.ts'
import { loadSqlParser } from '../../../src/sql/parser.ts'

describe('the serial oracle', () => {
  const outcome = (rows: string, errors: (string | undefined)[] = [undefined, undefined]): RunOutcome => ({
    rows,
    values: errors.map((error) => (error === undefined ? 'null' : undefined)),
    errors,
  })
  const serial: Record<string, RunOutcome> = {
    '0,1': outcome('both'),
    '1,0': outcome('both', [undefined, 'Error: not enough money']),
    '0': { rows: 'first', values: ['null', 'undefined'], errors: [undefined, undefined] },
    '1': { rows: 'second', values: ['undefined', 'null'], errors: [undefined, undefined] },
  }
  const oracle = (refused?: (error: unknown) => boolean, isRemote = false) =>
    new SerialOracle({
      names: ['ann', 'bob'],
      runSerially: async (at) => serial[at.join()] as RunOutcome,
      refused,
      isRemote,
    })
  const bobFails = (error: unknown, refusal?: unknown) => ({
    results: [{ value: null }, { error }],
    refusals: [undefined, refusal],
  })
  const done = { results: [{ value: null }, { value: null }], refusals: [] }
  const refusedBob = { serial: true, refused: [1] }
  const text = (error: Error) => `${error.name}: ${error.message}`

  it('accepts only the outcome of a serial order', async () => {
    expect(await oracle().judge(done, outcome('both'))).toEqual({ serial: true, refused: [] })
    expect(await oracle().judge(done, outcome('none'))).toMatchObject({
      explanation: expect.stringMatching(/any serial order/),
    })
  })

  it('accepts a refused task only if it had no effect', async () => {
    const error = Object.assign(new Error('could not serialize'), { code: '40001' })
    const refusal = (rows: string) => outcome(rows, [undefined, text(error)])
    expect(await oracle().judge(bobFails(error), refusal('first'))).toEqual(refusedBob)
    expect(await oracle().judge(bobFails(error), refusal('both'))).toMatchObject({
      explanation: expect.stringMatching(/of the tasks that succeeded/),
    })
  })

  it.each([
    ['savepoint s; update t set n = 1; rollback to s; commit', true],
    ['update t set n = 1; savepoint s; rollback; commit', true],
    ['update t set n = 1; savepoint s; rollback to s; commit', false],
  ])('accepts a 401 response only if the request committed no change ("%s": %s)', async (sql, serial) => {
    await loadSqlParser()
    const steps = sql.split('; ').map((text) => {
      const result = { command: text.split(' ')[0]?.toUpperCase(), rowCount: 1 }
      return { task: 'bob', text, result } as Step
    })
    const run = { results: [{ value: null }, { value: { status: 401 } }], refusals: [], steps }
    expect(await oracle(undefined, true).judge(run, outcome('first'))).toMatchObject({ serial })
  })

  it('recognizes a refusal by the database, even if the task turns it into another error or a response', async () => {
    const error = new Error('the order failed')
    const refusal = Object.assign(new Error('duplicate key'), { code: '23505' })
    const failed = outcome('first', [undefined, text(error)])
    expect(await oracle().judge(bobFails(error, refusal), failed)).toEqual(refusedBob)
    const response = { results: [{ value: null }, { value: 500 }], refusals: [undefined, refusal] }
    const answered = { ...outcome('first'), values: ['null', '500'] }
    expect(await oracle().judge(response, answered)).toEqual(refusedBob)
    expect(await oracle().judge({ ...response, refusals: [] }, answered)).toMatchObject({ serial: false })
  })

  it('accepts a 409 response only if the task had no effect', async () => {
    const conflict = { results: [{ value: null }, { value: { status: 409 } }], refusals: [] }
    const answered = { ...outcome('first'), values: ['null', '{"status":409}'] }
    expect(await oracle().judge(conflict, answered)).toEqual(refusedBob)
    expect(await oracle().judge(conflict, { ...answered, rows: 'both' })).toMatchObject({ serial: false })
  })

  it('accepts an application error that also occurs in a serial order, if the task had no effect', async () => {
    const error = new Error('not enough money')
    const verdict = await oracle().judge(bobFails(error), outcome('first', [undefined, text(error)]))
    expect(verdict).toEqual({ serial: true, refused: [] })
  })

  it('reports an error that occurs in no serial order, unless the `refused` callback returns true for it', async () => {
    const error = new Error('version changed')
    const seen = outcome('first', [undefined, text(error)])
    expect(await oracle().judge(bobFails(error), seen)).toMatchObject({
      explanation: expect.stringMatching(/task bob failed with "Error: version changed"/),
    })
    expect(await oracle((e) => e === error).judge(bobFails(error), seen)).toEqual(refusedBob)
  })
})

describe('refusals', () => {
  const error = (fields: object) => Object.assign(new Error('x'), fields)
  it.each([
    ['a serialization failure', error({ code: '40001' }), true],
    ['NOWAIT', error({ code: '55P03' }), true],
    ['a unique key violation', error({ code: '23505' }), true],
    ['a refusal that a library wraps', error({ cause: error({ code: '40001' }) }), true],
    ['a refusal that TypeORM wraps', error({ driverError: error({ code: '23505' }) }), true],
    ['a version conflict of Holdfast', error({ code: 'VERSION_CONFLICT', outcome: 'not-applied' }), true],
    ['a deadlock', error({ code: '40P01' }), false],
    ['a deadlock of Holdfast', error({ code: 'DEADLOCK', outcome: 'not-applied' }), false],
    ['a check constraint', error({ code: '23514' }), true],
    ['an error that a trigger raises', error({ code: 'P0001' }), true],
    ['a table that does not exist', error({ code: '42P01' }), false],
    ['a Node system error', error({ code: 'EPIPE' }), false],
    ['an application error', error({}), false],
    ['undefined', undefined, false],
  ])('%s', (_, given, is) => {
    expect(isRefusal(given)).toBe(is)
  })

  it("are recognized in a statement's own error, but not in its cause", () => {
    expect(isDatabaseRefusal(error({ code: '23505' }))).toBe(true)
    expect(isDatabaseRefusal(error({ cause: error({ code: '23505' }) }))).toBe(false)
  })

  it.each([
    [409, true],
    [{ statusCode: 503 }, true],
    [{ status: 200 }, false],
    ['409', false],
    [undefined, false],
  ])('include a response only if it asks the client to retry (%j: %s)', (given, is) => {
    expect(isRefusingResponse(given)).toBe(is)
  })
})
