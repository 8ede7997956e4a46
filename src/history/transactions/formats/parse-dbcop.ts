import { checkArguments, isBytes } from '../../../core/arguments.ts'
import { malformedHistory } from '../../errors.ts'
import { parseExact } from '../../formats/exact-json.ts'
import { parseInteger } from '../../formats/parse-integer.ts'
import { decodeUtf8 } from '../../formats/utf8.ts'
import { FAIL, OK, type TransactionHistory, TransactionHistoryBuilder } from '../history.ts'
import type { Datum } from '../intern.ts'
import { contentLines } from './content-lines.ts'

/**
 * Parses a dbcop history in any of its formats:
 * - binary (`history.bincode`);
 * - old JSON: `{ "data": [[{ "events": [{ "write", "variable", "value", "success" }], "success" }]] }`;
 * - new JSON: sessions of `{ "events": [{ "Read": { "variable", "version" } }], "committed" }`, in which an
 *   event can also be `["r", variable, version]`;
 * - text: `[x:=1 y==2] [z==?]!`, in which `!` means "not committed" and dashes separate sessions.
 *
 * A read without a version saw the initial state. A read of 0 also saw the initial state, unless 0 was
 * written to that variable.
 * @throws HISTORY_MALFORMED with the position of the problem: a line number, a byte offset or a JSON path
 */
export function parseDbcop(bytes: Uint8Array): TransactionHistory {
  checkArguments('parseDbcop', isBytes('bytes', bytes))
  let first = 0
  while (first < bytes.length && (bytes[first] as number) <= 32) first++
  const head = String.fromCharCode(bytes[first] ?? 0)
  // A binary file begins with an 8-byte number, whose upper bytes are zero.
  if (bytes.length >= 8 && bytes[6] === 0 && bytes[7] === 0) return parseBincode(bytes)
  const text = decodeUtf8(bytes)
  if (head === '{' || /^\s*\[\s*(\[|\{|\])/.test(text)) return parseJson(text)
  return parseNotation(text)
}

interface Event {
  readonly write: boolean
  readonly key: Datum
  readonly value: Datum | null
}

interface DbcopTransaction {
  readonly events: readonly Event[]
  readonly committed: boolean
  readonly at: number
}

function build(sessions: readonly (readonly DbcopTransaction[])[], unit: string): TransactionHistory {
  const zeros = new Set<Datum>()
  let operations = 0
  for (const session of sessions) {
    for (const { events } of session) {
      for (const { write, key, value } of events) {
        operations++
        if (write && value === 0) zeros.add(key)
      }
    }
  }
  if (operations === 0) throw malformedHistory(1, 'the history contains no operations')
  const builder = new TransactionHistoryBuilder()
  sessions.forEach((session, s) => {
    for (const { events, committed, at } of session) {
      if (events.length === 0) continue
      builder.begin({ session: s, status: committed ? OK : FAIL, at })
      for (const { write, key, value } of events) {
        if (write) builder.write(key, value as Datum)
        else builder.read(key, value === 0 && !zeros.has(key) ? null : value)
      }
    }
  })
  return builder.finish({ definition: 'axiomatic', unit })
}

function parseBincode(bytes: Uint8Array): TransactionHistory {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  let at = 0
  const need = (count: number, what: string): void => {
    if (at + count > bytes.length) {
      throw malformedHistory(at, `the file ends in the middle of ${what}`, 'byte')
    }
  }
  const readUint64 = (what: string): number | bigint => {
    need(8, what)
    const value = view.getBigUint64(at, true)
    at += 8
    return value <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(value) : value
  }
  const count = (what: string): number => {
    const value = readUint64(what)
    if (typeof value === 'bigint' || value > bytes.length) {
      throw malformedHistory(
        at - 8,
        `${what} is ${value}, which is too large for a file of this size`,
        'byte',
      )
    }
    return value
  }
  const flag = (what: string): boolean => {
    need(1, what)
    const value = bytes[at++] as number
    if (value > 1) throw malformedHistory(at - 1, `${what} must be 0 or 1, got ${value}`, 'byte')
    return value === 1
  }
  for (const what of ['the id', 'the nodes', 'the variables', 'the transactions', 'the events'])
    readUint64(what)
  for (const what of ['the description', 'the start', 'the end']) {
    const length = count(`the length of ${what}`)
    need(length, what)
    at += length
  }
  const sessions: DbcopTransaction[][] = []
  let number = 0
  for (let s = count('the number of sessions'); s > 0; s--) {
    const session: DbcopTransaction[] = []
    for (let t = count('the number of transactions'); t > 0; t--) {
      const events: Event[] = []
      for (let e = count('the number of events'); e > 0; e--) {
        const write = flag('the kind of an event')
        const key = readUint64('a variable')
        const value = readUint64('a value')
        if (flag('the success flag of an event')) events.push({ write, key, value })
      }
      session.push({ events, committed: flag('the success flag of a transaction'), at: ++number })
    }
    sessions.push(session)
  }
  if (at !== bytes.length)
    throw malformedHistory(at, `${bytes.length - at} bytes follow the end of the history`, 'byte')
  return build(sessions, 'transaction')
}

function parseJson(text: string): TransactionHistory {
  let root: unknown
  try {
    root = parseExact(text)
  } catch (error) {
    throw malformedHistory(1, `not JSON: ${(error as Error).message}`)
  }
  const data = Array.isArray(root) ? root : field(root, ['data', 'sessions', 'history'])
  const sessions = arrayAt(data, 'the history')
  let number = 0
  return build(
    sessions.map((session, s) =>
      arrayAt(session, `session ${s}`).map((transaction, t): DbcopTransaction => {
        const where = `session ${s}, transaction ${t}`
        const events = arrayAt(
          Array.isArray(transaction) ? transaction : field(transaction, ['events']),
          `${where}, events`,
        )
        const committed = Array.isArray(transaction)
          ? true
          : (field(transaction, ['committed', 'success']) ?? true)
        if (typeof committed !== 'boolean') fail(`${where}: committed must be true or false`)
        return {
          at: ++number,
          committed: committed as boolean,
          events: events.flatMap((event, e) => parseDbcopEvent(event, `${where}, event ${e}`) ?? []),
        }
      }),
    ),
    'transaction',
  )
}

function parseDbcopEvent(event: unknown, where: string): Event | undefined {
  if (Array.isArray(event)) {
    const [f, key, value] = event
    if ((f !== 'r' && f !== 'w') || event.length !== 3)
      fail(`${where}: expected ["r" or "w", variable, version]`)
    return toEvent(f === 'w', key, value, where)
  }
  if (typeof event !== 'object' || event === null) fail(`${where}: expected an object or an array`)
  const map = event as Record<string, unknown>
  const body = map.Read ?? map.Write
  if (body !== undefined)
    return toEvent(map.Write !== undefined, field(body, ['variable']), field(body, ['version']), where)
  if (typeof map.write !== 'boolean') fail(`${where}: expected "Read", "Write" or "write"`)
  if (map.success === false) return undefined
  return toEvent(map.write as boolean, map.variable, map.value ?? map.version, where)
}

function toEvent(write: boolean, key: unknown, value: unknown, where: string): Event {
  const isDatum = (x: unknown): boolean =>
    typeof x === 'string' || typeof x === 'number' || typeof x === 'bigint'
  if (!isDatum(key)) fail(`${where}: the variable is missing`)
  if (!isDatum(value) && (write || (value !== null && value !== undefined)))
    fail(`${where}: the version is missing`)
  return { write, key: key as Datum, value: (value ?? null) as Datum | null }
}

function field(map: unknown, names: readonly string[]): unknown {
  if (typeof map !== 'object' || map === null) return undefined
  for (const name of names) if (name in map) return (map as Record<string, unknown>)[name]
  return undefined
}

function arrayAt(value: unknown, where: string): readonly unknown[] {
  if (!Array.isArray(value)) fail(`${where} must be an array`)
  return value as readonly unknown[]
}

function fail(problem: string): never {
  throw malformedHistory(1, problem)
}

function parseNotation(text: string): TransactionHistory {
  const sessions: DbcopTransaction[][] = [[]]
  for (const { line, number } of contentLines(text.split('\n'))) {
    if (/^-+$/.test(line)) {
      sessions.push([])
      continue
    }
    let rest = line
    while (rest !== '') {
      const match = /^\[([^\]]*)\](!?)\s*/.exec(rest)
      if (match === null)
        throw malformedHistory(
          number,
          `expected "[variable:=version variable==version]", got ${JSON.stringify(rest.slice(0, 40))}`,
        )
      rest = rest.slice(match[0].length)
      const events = (match[1] as string)
        .trim()
        .split(/[\s,]+/)
        .filter((e) => e !== '')
        .map((event): Event => {
          const parts = /^(\w+)(:=|==)(\d+|\?)$/.exec(event)
          if (parts === null || (parts[2] === ':=' && parts[3] === '?')) {
            throw malformedHistory(number, `expected "x:=1", "x==1" or "x==?", got ${JSON.stringify(event)}`)
          }
          return {
            write: parts[2] === ':=',
            key: parts[1] as string,
            value: parts[3] === '?' ? null : parseInteger(parts[3] as string),
          }
        })
      sessions.at(-1)?.push({ events, committed: match[2] !== '!', at: number })
    }
  }
  return build(sessions, 'the transaction at line')
}
