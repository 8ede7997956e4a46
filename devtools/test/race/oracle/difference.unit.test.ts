import { describe, expect, it } from 'vitest'
import { differenceOf, type OutcomeChange, tellingChanges } from '../../../src/race/oracle/difference.ts'
import type { RunOutcome } from '../../../src/race/oracle/outcome.ts'
import { changeText } from '../../../src/race/report/difference-text.ts'

const outcome = (
  rows: readonly (readonly [string, object])[],
  values: readonly (string | undefined)[] = ['1', '1'],
  errors: readonly (string | undefined)[] = [],
): RunOutcome => ({
  rows: rows.map(([table, row]) => `${table} ${JSON.stringify(row)}`).join('\n'),
  values,
  errors: values.map((_, at) => errors[at]),
})

const against = (found: RunOutcome, ...serial: RunOutcome[]) =>
  differenceOf(['ann', 'ben'], {
    outcome: found,
    serial: serial.map((one, at) => ({ order: at === 0 ? ['ann', 'ben'] : ['ben', 'ann'], outcome: one })),
  })
const texts = (changes: readonly OutcomeChange[] = []) => changes.map(changeText)

describe('the difference', () => {
  const stock = (level: number, note = 'x') =>
    outcome([['public.stock_level', { id: 1, stock: level, note }]])

  it('names the column and its value in the most similar serial order', () => {
    const far = outcome([
      ['public.stock_level', { id: 1, stock: 10, note: 'x' }],
      ['public.log', { n: 1 }],
    ])
    const difference = against(stock(25), far, stock(20))
    expect(texts(difference?.changes)).toEqual(['stock_level 1: stock is 25 instead of 20'])
    expect(difference).toMatchObject({ order: ['ben', 'ann'], harm: 'rows' })
  })

  it('shows only the values that differ from every serial order', () => {
    const task = (assignee: string, title: string) => outcome([['task', { id: 1, assignee, title }]])
    const difference = against(
      task('ann', 'old'),
      task('ben', 'new'),
      outcome([
        ['task', { id: 1, assignee: 'ann', title: 'new' }],
        ['log', { n: 1 }],
      ]),
    )
    expect(texts(difference?.changes)).toEqual([expect.stringContaining('assignee')])
    expect(texts(difference && tellingChanges(difference))).toEqual([
      "task 1: title is 'old' instead of 'new'",
    ])
  })

  it('reports duplicate and missing rows', () => {
    const paid = ['payment', { id: '#1dqeuj9ws7cf3', amount: 5 }] as const
    expect(texts(against(outcome([paid, paid]), outcome([paid]))?.changes)).toEqual([
      'payment: 1 row too many (amount 5)',
    ])
    expect(texts(against(outcome([]), outcome([paid, paid]))?.changes)).toEqual([
      'payment: 2 rows missing (amount 5)',
    ])
  })

  it('matches rows without a key by their equal columns', () => {
    const seats = (...who: string[]) => outcome(who.map((name, seat) => ['seat', { seat, guest: name }]))
    expect(texts(against(seats('ann', 'ann', 'eve'), seats('ann', 'ben', 'eve'))?.changes)).toEqual([
      "seat: guest is 'ann' instead of 'ben'",
    ])
  })

  it('treats an unexpected success as more harmful than a different return value', () => {
    const same = [['a', { id: 1 }]] as const
    const value = against(outcome(same, ['200', '200']), outcome(same, ['200', '409']))
    expect(texts(value?.changes)).toEqual(['ben returned 200 instead of 409'])
    expect(value?.harm).toBe('body')
    const failure = against(outcome(same), outcome(same, ['1', undefined], [undefined, 'Error: no money']))
    expect(texts(failure?.changes)).toEqual(['ben succeeded instead of failing with "no money"'])
    expect(failure?.harm).toBe('status')
  })

  it('gives two differences the same `kind` if they are in the same column, whatever their values', () => {
    const kinds = [against(stock(25), stock(20)), against(stock(7), stock(9))].map((one) => one?.kind)
    expect(kinds[0]).toBe(kinds[1])
    expect(kinds[0]).not.toBe(against(stock(20, 'y'), stock(20))?.kind)
  })
})

it('compares rows with generated ids by their other columns', () => {
  const member = (id: string, points: number) => outcome([['member', { id, name: 'ann', points }]])
  const one = against(member('#1dqeuj9ws7cf3', 1), member('#00qeuj9ws7xyz', 3))
  expect(texts(one?.changes)).toEqual(['member: points is 1 instead of 3'])
  const moved = against(member('#1dqeuj9ws7cf3', 1), member('#00qeuj9ws7xyz', 1))
  expect(texts(moved?.changes)).toEqual([
    'member: id is (a new id), but not the same one as in a serial order',
  ])
})

it('omits rows that differ only because they refer to a duplicate row', () => {
  const user = (id: string) => ['user', { id, name: 'ann' }] as const
  const session = (user: string) => ['session', { token: 'x', user }] as const
  const found = outcome([user('#1dqeuj9ws7cf3'), user('#2dqeuj9ws7cf3'), session('#1dqeuj9ws7cf3')])
  const one = against(found, outcome([user('#00qeuj9ws7xyz'), session('#00qeuj9ws7xyz')]))
  expect(texts(one?.changes)).toEqual(["user: 1 row too many (name 'ann')"])
})

const rows = [['a', { id: 1 }]] as const
const response = (second: object) => outcome(rows, ['{"status":200}', JSON.stringify(second)])

it.each([
  [{ status: 200 }, { status: 400 }, 'status', 'ben returned status 200 instead of 400'],
  [{ status: 500 }, { status: 404 }, 'status', 'ben returned status 500 instead of 404'],
  [{ status: 410 }, { status: 404 }, 'body', 'ben returned status 410 instead of 404'],
  [
    { status: 302, location: '/done' },
    { status: 302, location: '/done?error=used' },
    'status',
    "result of ben: location is '/done' instead of '/done?error=used'",
  ],
  [
    { status: 200, body: { data: 1 } },
    { status: 200, body: { data: 1, errors: ['used'] } },
    'status',
    'result of ben: body.errors is missing instead of ["used"]',
  ],
  [
    { status: 200, body: { pages: [{ total: 2 }] } },
    { status: 200, body: { pages: [{ total: 1 }] } },
    'body',
    'result of ben: body.pages[0].total is 2 instead of 1',
  ],
])('ranks the response %j instead of %j as %s', (is, instead, harm, text) => {
  const difference = against(response(is), response(instead))
  expect([difference?.harm, ...texts(difference?.changes)]).toEqual([harm, text])
})

it('compares with the serial order from which the difference is least harmful', () => {
  const [granted, unknown, used] = [
    '{"status":200}',
    '{"status":400,"body":"unknown"}',
    '{"status":400,"body":"used"}',
  ]
  const difference = against(
    outcome(rows, [used, granted]),
    outcome(rows, [granted, unknown]),
    outcome(rows, [unknown, granted]),
  )
  expect(difference).toMatchObject({ order: ['ben', 'ann'], harm: 'body' })
})

it('names the path inside a JSON column', () => {
  const cart = (count: number) => outcome([['cart', { id: 1, data: { owner: 'ann', lines: [{ count }] } }]])
  expect(texts(against(cart(1), cart(2))?.changes)).toEqual(['cart 1: data.lines[0].count is 1 instead of 2'])
})
