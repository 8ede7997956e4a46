import type { HistoryEvent } from '../../../src/check/event.ts'

/**
 * Parses a one-line history. `0>write:1` is an invocation by process 0, and `0>write@x:1` adds the key x.
 * The responses are `0=` (ok), `0=3` (ok with a value), `0=!false` (ok with a result), `0?` (info) and `0-`
 * (fail). Values are JSON without spaces.
 */
export function history(line: string): HistoryEvent[] {
  return line
    .trim()
    .split(/\s+/)
    .map((token): HistoryEvent => {
      const match = /^(\d+)(?:>([\w-]+)(?:@(\w+))?(?::(.+))?|(=)(!?)(.*)|([?-]))$/.exec(token)
      if (match === null) throw new Error(`cannot parse the event ${token}`)
      const [, process, f, key, value, ok, no, answer, other] = match
      const at = { process: Number(process) }
      if (f !== undefined) {
        open.set(at.process, f)
        return {
          ...at,
          type: 'invoke',
          f,
          value: value === undefined ? null : JSON.parse(value),
          ...(key === undefined ? {} : { key }),
        }
      }
      const begun = open.get(at.process) ?? 'read'
      if (ok === undefined) return { ...at, type: other === '?' ? 'info' : 'fail', f: begun }
      if (answer === '') return { ...at, type: 'ok', f: begun }
      const said: unknown = JSON.parse(answer as string)
      return { ...at, type: 'ok', f: begun, ...(no === '!' ? { result: said } : { value: said }) }
    })
}

const open = new Map<number, string>()
