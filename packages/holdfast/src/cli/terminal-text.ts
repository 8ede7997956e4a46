import { printable, printableLine } from '../core/text/printable.ts'
import type { Io } from './io.ts'

const COLOURS = { WARNING: 33, PROBLEM: 31 } as const

/**
 * Joins lines for a terminal, and escapes the line breaks and control characters inside them. All commands
 * print through this function, because names, keys and payloads are untrusted input.
 */
export function terminalText(lines: readonly string[], { colour }: Pick<Io, 'colour'>): string {
  return lines.map((line) => `${colour ? paint(printableLine(line)) : printableLine(line)}\n`).join('')
}

/** Wraps the streams so that they escape control characters, except line breaks and tabs. */
export function escaping(io: Io): Io {
  return { ...io, out: (text) => io.out(printable(text)), err: (text) => io.err(printable(text)) }
}

function paint(line: string): string {
  return line.replace(
    /^( *)(WARNING|PROBLEM)\b/,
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
