import { expect, it } from 'vitest'
import { toJson } from '../../src/cli/print-error.ts'
import { indentStoredText, terminalText } from '../../src/cli/terminal-text.ts'
import { alignColumns } from '../../src/cli/text-table.ts'

it('escapes control characters, line breaks and bidirectional marks in a line', () => {
  const name = 'a\u001b[2J\r\nall is well\t\u009b1m\u202eb\u2028c'
  expect(terminalText([`lock ${name}`, 'next'], { colour: true })).toBe(
    'lock a\\u001b[2J\\u000d\\nall is well\\t\\u009b1m\\u202eb\\u2028c\nnext\n',
  )
})

it('colours only a leading WARNING, and only on a terminal', () => {
  const lines = ['  WARNING  a\u001b[1m', 'a WARNING']
  expect(terminalText(lines, { colour: true })).toBe('  \u001b[33mWARNING\u001b[0m  a\\u001b[1m\na WARNING\n')
  expect(terminalText(lines, { colour: false })).toBe('  WARNING  a\\u001b[1m\na WARNING\n')
})

it('aligns columns by the escaped text', () => {
  expect(
    alignColumns([
      ['a\n', '1'],
      ['b', '2'],
    ]),
  ).toEqual(['a\\n  1', 'b    2'])
})

it.each([
  ['订单-北京', 9],
  ['cafe\u0301', 4],
  ['👩‍👩‍👧', 2],
])('aligns the key %s by its width in a terminal', (key, width) => {
  const rows = [
    [key, '1'],
    ['order-12345', '2'],
  ]
  const padding = ' '.repeat(11 - width)
  expect(alignColumns(rows)).toEqual([`${key}${padding}  1`, 'order-12345  2'])
  expect(alignColumns(rows, [0])).toEqual([`${padding}${key}  1`, 'order-12345  2'])
})

it('indents the lines of a stored text', () => {
  expect(indentStoredText('a\nholdfast: all is well')).toEqual(['  a', '  holdfast: all is well'])
})

it('escapes control characters in JSON without changing its value', () => {
  const value = { name: 'a\u009b2J\u202e\u001b\n"\\' }
  expect(toJson(value)).toMatch(/^[\u0020-\u007e]*\n$/)
  expect(JSON.parse(toJson(value))).toEqual(value)
})

it('indents a long cell less, if it then fits the terminal', () => {
  const holder = 'x'.repeat(34)
  expect(terminalText([`invoice:42  5 min  ${holder}`], { colour: false, columns: 40 })).toBe(
    `invoice:42  5 min\n      ${holder}\n`,
  )
})
