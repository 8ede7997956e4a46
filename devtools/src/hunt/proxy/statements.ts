import type { Frame } from '../../race/scheduler/task.ts'
import { withoutComments } from '../../sql/format.ts'
import type { Group } from './session.ts'

/**
 * The Python and Ruby adapters append an SQL comment that starts like this. It holds the call stack, as JSON in Base64.
 */
const TRAILER = '\n/*holdfast='

export interface WireStatement {
  readonly text: string
  readonly values: readonly unknown[]
  readonly frames: (() => readonly Frame[]) | undefined
}

export function statementOf({ sql = '', values, note: { frames } }: Group): WireStatement {
  const at = sql.lastIndexOf(TRAILER)
  const end = sql.indexOf('*/', at)
  if (at < 0) return { text: withoutComments(sql), values, frames: frames && (() => frames) }
  return {
    text: withoutComments(sql.slice(0, at) + sql.slice(end + 2)),
    values,
    frames: () => JSON.parse(Buffer.from(sql.slice(at + TRAILER.length, end), 'base64').toString()),
  }
}
