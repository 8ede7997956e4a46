/** The fields of an error or a notice that libpq prints, as `pg` names them. */
export interface ServerMessage {
  readonly severity?: string | undefined
  readonly message?: string | undefined
  readonly detail?: string | undefined
  readonly hint?: string | undefined
  readonly where?: string | undefined
  /** The position of the error in the statement, in characters, starting at 1. */
  readonly position?: string | undefined
}

/** Formats a message without its details, like `isolationtester`. Details may contain transaction ids. */
export function primaryOf({ severity, message }: ServerMessage): string {
  return `${severity}:  ${message}\n`
}

/**
 * Formats a message like libpq at its default verbosity, with a final newline. Only errors show the context.
 * @see PostgreSQL, src/interfaces/libpq/fe-protocol3.c, pqBuildErrorMessage3
 */
export function wholeMessage(from: ServerMessage, kind: 'error' | 'notice', sql: string): string {
  const { detail, hint, where, position } = from
  return [
    primaryOf(from),
    position === undefined ? '' : lineAt(sql, Number(position)),
    detail === undefined ? '' : `DETAIL:  ${detail}\n`,
    hint === undefined ? '' : `HINT:  ${hint}\n`,
    where === undefined || kind === 'notice' ? '' : `CONTEXT:  ${where}\n`,
  ].join('')
}

/**
 * A long line of SQL is cut to `SHOWN` characters. At least `SHOWN_RIGHT` characters after the error position
 * are kept.
 */
const SHOWN = 60
const SHOWN_RIGHT = 10

/** Returns the line of `sql` that contains `position`, with a caret below that position. */
function lineAt(sql: string, position: number): string {
  const characters = [...sql]
  const at = position - 1
  if (!(at >= 0 && at <= characters.length)) return ''
  const before = characters.slice(0, at).join('').split(/\r?\n/)
  const column = [...(before.at(-1) as string)].length
  const rest = characters.slice(at).join('').split(/\r?\n/)[0] as string
  const line = [...`${before.at(-1)}${rest}`.replaceAll('\t', ' ')]
  const { from, to } = visibleRange(line.length, column)
  const start = `LINE ${before.length}: ${from > 0 ? '...' : ''}`
  const text = `${start}${line.slice(from, to).join('')}${to < line.length ? '...' : ''}`
  return `${text}\n${' '.repeat(start.length + column - from)}^\n`
}

/** Chooses which part of a long line to show, so that the error at `column` stays visible. */
function visibleRange(length: number, column: number): { from: number; to: number } {
  if (length <= SHOWN) return { from: 0, to: length }
  if (SHOWN >= column + SHOWN_RIGHT) return { from: 0, to: SHOWN }
  const to = Math.min(length, column + SHOWN_RIGHT)
  return { from: Math.max(0, to - SHOWN), to }
}
