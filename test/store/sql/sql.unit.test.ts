/** The compiled text of a template is cached. These tests check that the cache never returns a wrong text. */

import { describe, expect, it } from 'vitest'
import { compileSql, type Sql, type SqlSyntax, sql } from '../../../src/store/sql/sql.ts'

const dollars: SqlSyntax = { quoteName: (name) => `"${name}"`, placeholder: (position) => `$${position}` }
const marks: SqlSyntax = { quoteName: (name) => `\`${name}\``, placeholder: () => '?' }

/** All tests use this one template, and so share its cache entry. Real stores also share templates. */
const find = (table: Sql, id: number, tail: Sql) => sql`select ${7} from ${table} where id = ${id}${tail}`

const jobs = sql.ident('a_jobs')
const others = sql.ident('b_jobs')
const nothing = sql.raw('')
const locked = sql.raw(' for update')

describe('the compiled text of a template', () => {
  it('depends on the fragments, not on earlier calls', () => {
    const cases: [Sql, Sql, string][] = [
      [jobs, nothing, 'select $1 from "a_jobs" where id = $2'],
      [others, nothing, 'select $1 from "b_jobs" where id = $2'],
      [jobs, locked, 'select $1 from "a_jobs" where id = $2 for update'],
      [others, locked, 'select $1 from "b_jobs" where id = $2 for update'],
      [sql.ident('a_jobs'), sql.raw(' limit 1'), 'select $1 from "a_jobs" where id = $2 limit 1'],
    ]
    for (const [table, tail, text] of [...cases, ...cases.reverse()])
      expect(compileSql(find(table, 5, tail), dollars)).toEqual({ text, values: [7, 5] })
  })

  it('depends on the dialect', () => {
    expect(compileSql(find(jobs, 1, nothing), dollars).text).toBe('select $1 from "a_jobs" where id = $2')
    expect(compileSql(find(jobs, 1, nothing), marks).text).toBe('select ? from `a_jobs` where id = ?')
  })

  it('includes fragments with any number of parameters', () => {
    const among = (ids: number[]) =>
      find(jobs, 1, sql` and kind in (${sql.join(ids.map((id) => sql`${id}`))}) and x = ${'y'}`)
    for (const ids of [[3], [3, 4, 5], [6]])
      expect(compileSql(among(ids), dollars)).toEqual({
        text: `select $1 from "a_jobs" where id = $2 and kind in (${ids.map((_, i) => `$${i + 3}`).join(', ')}) and x = $${ids.length + 3}`,
        values: [7, 1, ...ids, 'y'],
      })
  })

  it('includes nested fragments', () => {
    const inner = sql`(select 1 from ${others})`
    expect(compileSql(find(jobs, 2, sql` and exists ${inner}`), dollars).text).toBe(
      'select $1 from "a_jobs" where id = $2 and exists (select 1 from "b_jobs")',
    )
    expect(compileSql(sql`${jobs}`, dollars)).toEqual({ text: '"a_jobs"', values: [] })
  })
})

it('recompiles a template if a substitution changes between a value and a fragment', () => {
  const now = sql.raw('now()')
  const text = (from: number | Sql, to: number | Sql) =>
    compileSql(sql`insert into ${jobs} values (${from}, ${to})`, dollars).text
  expect([text(1, 2), text(now, 2), text(1, now)]).toEqual([
    'insert into "a_jobs" values ($1, $2)',
    'insert into "a_jobs" values (now(), $1)',
    'insert into "a_jobs" values ($1, now())',
  ])
})
