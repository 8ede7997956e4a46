import { expect, it } from 'vitest'
import { oneLine, printable } from '../../../src/core/text/printable.ts'

it('escapes terminal control characters and text direction marks', () => {
  expect(printable('a\u001b[31mb\u009b2J\u0000\r')).toBe('a\\u001b[31mb\\u009b2J\\u0000\\u000d')
  expect(printable('\u202eabc\u2066\u200f\u2028\ufeff')).toBe('\\u202eabc\\u2066\\u200f\\u2028\\ufeff')
})

it('keeps all other characters, including line breaks and tabs', () => {
  for (const text of ['a\n\tb', 'zażółć 日本 \u{1f600}', '<b>&"', '\\u001b'])
    expect(printable(text)).toBe(text)
})

it('collapses whitespace in oneLine', () => {
  expect(oneLine(' a\r\n\t b\u2028c\u0007 ')).toBe('a b c\\u0007')
})
