import { describe, expect, it } from 'vitest'
import { checkTransactions, parseText } from '../../../../src/check/index.ts'
import { verdict } from './verdict.ts'

describe('the AWDIT text format', () => {
  it('parses sessions, transactions and operations', () => {
    const h = parseText('w 0 0\nw 1 1\n---\nr 0 0\n=====\n\n# a comment\nr 1 1\n')
    expect([h.transactions, h.sessions, h.kind.length]).toEqual([3, 2, 4])
    expect(h.showTransaction(1)).toBe('the transaction at line 4')
    expect(verdict(h)).toBe('valid')
  })
  it('applies session order at read committed', () => {
    expect(verdict(parseText('r 1 1\n-\nw 0 0\n=\nr 0 0\n-\nw 1 1'), { level: 'read-committed' })).toBe(
      'invalid',
    )
  })
  it.each([
    ['w 0 0\nx 1 1', 2, 'expected "r KEY VALUE"'],
    ['w 0 0\n---\nr 0', 3, 'expected "r KEY VALUE"'],
    ['w 0 0 0', 1, 'expected'],
    ['', 1, 'no operation'],
    ['---\n===', 2, 'no operation'],
  ])('%j is refused with line and reason', (text, line, problem) => {
    expect(() => parseText(text)).toThrow(
      expect.objectContaining({
        code: 'HISTORY_MALFORMED',
        details: { line, unit: 'line', problem: expect.stringContaining(problem) },
      }),
    )
  })
  it('keeps the exact value of integers beyond 2^53', () => {
    expect(verdict(parseText('w 1 9007199254740993\n=\nr 1 9007199254740993\n=\nw 1 9007199254740992'))).toBe(
      'valid',
    )
    expect(verdict(parseText('w 1 9007199254740993\n=\nr 1 9007199254740992'))).toBe('invalid')
  })
})

describe('the Plume text format', () => {
  it('groups operations, also when sessions are interleaved', () => {
    const h = parseText('w(1,1,0,0)\nr(1,1,1,1)\nw(2,1,0,2)\nr(2,1,1,3)\n')
    expect([h.transactions, h.sessions]).toEqual([4, 2])
    expect(verdict(h)).toBe('valid')
  })
  it('treats 0 as the initial state if it was never written', () => {
    expect(verdict(parseText('r(1,0,0,0)\nw(1,5,1,1)'))).toBe('valid')
    expect(verdict(parseText('r(1,7,0,0)\nw(1,5,1,1)'))).toBe('invalid')
  })
  it('treats transaction -1 as rolled back', () => {
    const h = parseText('w(1,5,0,-1)\nr(1,5,1,1)')
    expect(checkTransactions(h, { model: 'rw-register' }).anomalies[0]?.type).toBe('G1a')
  })
  it.each([
    ['w(1,1,0,0)\nr(1,1,1)', 2],
    ['w(1,1,0,0)\nr(1,1,x,1)', 2],
    ['r(1,1,1,1)\nu(1,1,1,1)', 2],
  ])('%j is refused with its line', (text, line) => {
    expect(() => parseText(text)).toThrow(
      expect.objectContaining({ code: 'HISTORY_MALFORMED', details: expect.objectContaining({ line }) }),
    )
  })
})

it('distinguishes Plume sessions above 2^53', () => {
  const writer = 2n ** 53n
  const staleRead = (reader: bigint) => parseText(`w(x,1,${writer},1)\nr(x,0,${reader},2)`)
  expect(verdict(staleRead(writer))).toBe('invalid')
  expect(verdict(staleRead(writer + 1n))).toBe('valid')
})
