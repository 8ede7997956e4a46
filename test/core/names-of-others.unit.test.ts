/** Tests names that other programs interpret: a shell, PostgreSQL and tracers. */
import { execFileSync } from 'node:child_process'
import * as v from 'valibot'
import { expect, it } from 'vitest'
import { foreignTrace } from '../../src/core/context/trace.ts'
import { shellWord } from '../../src/core/text/shell-word.ts'
import { schemaName } from '../../src/core/validation/option-schemas.ts'
import { holdfast } from '../../src/index.ts'

it.skipIf(process.platform === 'win32').each(['order-7', 'order 7; echo x', "it's", '$HOME', '"', '*', ''])(
  'a shell reads the name %j in a printed command as one word',
  (name) => {
    expect(String(execFileSync('sh', ['-c', `printf '[%s]' ${shellWord(name)}`]))).toBe(`[${name}]`)
  },
)

it('limits the name of a schema in bytes', () => {
  expect(v.is(schemaName, `${'ü'.repeat(31)}a`)).toBe(true)
  // The options are checked before any connection is made.
  expect(() => holdfast('postgres://127.0.0.1/shop', { schema: 'ü'.repeat(32) })).toThrow('63 bytes')
})

it('finds the headers of a trace in any case', () => {
  expect(foreignTrace({ Traceparent: 'a', BAGGAGE: 'b', Other: 'c' })).toEqual({
    traceparent: 'a',
    baggage: 'b',
  })
})
