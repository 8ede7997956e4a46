import { beforeAll, expect, it } from 'vitest'
import { suggestPreemptions } from '../../../src/race/search/suggest-preemptions.ts'
import { EMPTY_CATALOG } from '../../../src/sql/catalog.ts'
import { loadSqlParser } from '../../../src/sql/parser.ts'

beforeAll(loadSqlParser)

const task = (name: string, ...texts: (readonly [string, ...unknown[]])[]) =>
  texts.map(([text, ...values]) => ({ task: name, text, values }))

function first(a: ReturnType<typeof task>, b: ReturnType<typeof task>): readonly number[] | undefined {
  const runs = [
    { first: 0, steps: [...a, ...b] },
    { first: 1, steps: [...b, ...a] },
  ]
  return suggestPreemptions(['a', 'b'], runs, EMPTY_CATALOG)[0]?.choices
}

it('suggests an interruption after the read that becomes stale, not after an unrelated read', () => {
  const pay = (name: string) =>
    task(
      name,
      ['BEGIN'],
      ['select * from "session" where token = $1', 'x'],
      ['SELECT "o"."id", "o"."state" FROM "public"."order" "o" WHERE "o"."id" = $1', 7],
      ['insert into payment (order_id) values ($1)', 7],
      ['update "order" set state = $1 where id = $2', 'paid', 7],
      ['COMMIT'],
    )
  expect(first(pay('a'), pay('b'))).toEqual([0, 0, 0, 1])
})

it('suggests nothing if both tasks lock the row first, or use other rows', () => {
  const add = (name: string, id: number, lock: string) =>
    task(
      name,
      ['begin'],
      [`select balance from account where id = $1 ${lock}`, id],
      ['update account set balance = $1 where id = $2', 1, id],
      ['commit'],
    )
  expect(first(add('a', 1, ''), add('b', 1, ''))).toEqual([0, 0, 1])
  expect(first(add('a', 1, 'for update'), add('b', 1, 'for update'))).toBeUndefined()
  expect(first(add('a', 1, ''), add('b', 2, ''))).toBeUndefined()
})

it('suggests an interruption between two locks that the tasks take in opposite orders', () => {
  const move = (name: string, from: number, to: number) =>
    task(
      name,
      ['begin'],
      ['update account set balance = balance - 1 where id = $1', from],
      ['update account set balance = balance + 1 where id = $1', to],
      ['commit'],
    )
  expect(first(move('a', 1, 2), move('b', 2, 1))).toEqual([0, 0, 1])
  expect(first(move('a', 1, 2), move('b', 1, 2))).toBeUndefined()
})
