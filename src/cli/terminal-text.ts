import stringWidth from 'string-width'
import { printable, printableLine } from '../core/text/printable.ts'
import type { Io } from './io.ts'

const COLOURS = {
  OK: 32,
  ok: 32,
  WARNING: 33,
  PROBLEM: 31,
  FAILED: 31,
  STUCK: 31,
  RACE: 31,
  'HALF DONE': 31,
  FAIL: 31,
} as const
const VERDICT = new RegExp(`^( *)(${Object.keys(COLOURS).join('|')})(?=[: ]|$)`)

/**
 * Joins lines for a terminal, and escapes the line breaks and control characters inside them. All commands
 * print through this function, because names, keys and payloads are untrusted input. It wraps long lines between
 * words, and colours a verdict at the start of a line.
 */
export function terminalText(
  lines: readonly string[],
  { colour, columns }: Pick<Io, 'colour' | 'columns'>,
): string {
  return lines
    .map((line) => wrapLine(printableLine(line), columns ?? Infinity))
    .map((line) => `${colour ? paint(line) : line}\n`)
    .join('')
}

/**
 * Wraps a line between words. In a table row, continuation lines are aligned with the last column. Otherwise
 * they are indented. A word that is too long, such as a URL, is not split, so that it can be copied. It is
 * indented less if that makes it fit.
 */
function wrapLine(line: string, columns: number): string {
  if (line.length * 2 <= columns || stringWidth(line) <= columns) return line
  const cells = stringWidth(/^.*\S {2,}/.exec(line.slice(0, columns / 2))?.[0] ?? '')
  const indent = ' '.repeat(cells || Math.min(line.search(/\S/), columns / 2) + 2)
  const lines = ['']
  let width = 0
  for (const [word] of line.matchAll(/ *\S+/g)) {
    const fits = width === 0 || width + stringWidth(word) <= columns
    const room = columns - stringWidth(word.trimStart())
    const added = fits ? word : (room < 2 ? indent : indent.slice(0, room)) + word.trimStart()
    lines.push(fits ? lines.pop() + added : added)
    width = (fits ? width : 0) + stringWidth(added)
  }
  return lines.join('\n')
}

/** Wraps the streams so that they escape control characters, except line breaks and tabs. */
export function escaping(io: Io): Io {
  return { ...io, out: (text) => io.out(printable(text)), err: (text) => io.err(printable(text)) }
}

function paint(line: string): string {
  return line.replace(
    VERDICT,
    (_, indent: string, word: keyof typeof COLOURS) => `${indent}\u001b[${COLOURS[word]}m${word}\u001b[0m`,
  )
}

/** Indents each line of untrusted text, so that the text cannot imitate Holdfast's own output. */
export function indentStoredText(text: string): string[] {
  return text.split('\n').map((line) => `  ${line}`)
}

/** Splits trusted text into lines. Use `indentStoredText` for untrusted text. */
export function splitLines(text: string): string[] {
  return text.replace(/\n$/, '').split('\n')
}
