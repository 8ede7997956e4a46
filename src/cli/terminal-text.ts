import { printable, printableLine } from '../core/printable.ts'
import type { Io } from './io.ts'

const COLOURS = { WARNING: 33, PROBLEM: 31 } as const

/**
 * Returns the lines as text for a terminal. Every command writes through this function, because the names, keys and payloads
 * in a line are the input of users: line breaks and control characters in them are escaped.
 */
export function terminalText(lines: readonly string[], { colour }: Pick<Io, 'colour'>): string {
  return lines.map((line) => `${colour ? paint(printableLine(line)) : printableLine(line)}\n`).join('')
}

/** Returns the streams for a command that writes while it runs. They escape control characters, except line breaks and tabs. */
export function escaping(io: Io): Io {
  return { ...io, out: (text) => io.out(printable(text)), err: (text) => io.err(printable(text)) }
}

function paint(line: string): string {
  return line.replace(
    /^( *)(WARNING|PROBLEM)\b/,
    (_, indent: string, word: keyof typeof COLOURS) => `${indent}\u001b[${COLOURS[word]}m${word}\u001b[0m`,
  )
}

/** Returns the lines of a stored text, such as a stack. They are indented, so that none looks like a line of Holdfast. */
export function indentStoredText(text: string): string[] {
  return text.split('\n').map((line) => `  ${line}`)
}

/** Splits a text that Holdfast has composed. */
export function linesOf(text: string): string[] {
  return text.replace(/\n$/, '').split('\n')
}
