import { printable } from 'holdfast/internal'
import { expect, it } from 'vitest'
import { Progress, secondsNeeded } from '../../../src/cli/hunt/progress.ts'

function shown(isTerminal: boolean): string[] {
  const written: string[] = []
  let control = ''
  const terminal = { write: (text: string) => (control += text) }
  const write = (text: string) => {
    written.push(control + printable(text))
    control = ''
  }
  const progress = new Progress(write, isTerminal ? terminal : undefined)
  progress.advance({ done: 0, left: 40, seconds: 0 })
  progress.advance({ done: 10, left: 30, seconds: 6 })
  progress.advance({ done: 11, left: 29, seconds: 7 })
  progress.say('confirmed a race')
  return written
}

it('redraws one bar in a terminal, and clears it before a message', () => {
  expect(shown(true).join('').split('\r\u001b[K')).toEqual([
    '',
    'holdfast: [....................] 40 of 40 conflicts left',
    'holdfast: [#####...............] 30 of 40 conflicts left, about 18 s',
    'holdfast: [#####...............] 29 of 40 conflicts left, about 19 s',
    'holdfast: confirmed a race\n',
  ])
})

it('logs a progress line every few seconds if the output is not a terminal', () => {
  expect(shown(false)).toEqual([
    'holdfast: [#####...............] 30 of 40 conflicts left, about 18 s\n',
    'holdfast: confirmed a race\n',
  ])
})

it('extrapolates the required timeout from the progress so far, with a margin', () => {
  expect(secondsNeeded({ done: 100, left: 300, seconds: 300 }, 400)).toBe(1_500)
})
