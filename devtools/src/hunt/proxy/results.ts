/**
 * Decodes PostgreSQL's values, so that the hunt can analyze, sort and report them. The application never gets the
 * decoded values, but always the server's own bytes.
 */
import { errorMessage, message, Reader, typeOf } from './messages.ts'

export interface Field {
  readonly name: string
  readonly oid: number
}

/** The server's replies to one statement. */
export interface WireResult {
  readonly messages: readonly Buffer[]
  /** The decoded rows. If the caller reorders them, `encodeResult` sends them to the client in the new order. */
  readonly rows: Record<string, unknown>[]
  rowCount: number | null
  command?: string
  error?: Error & { readonly code?: string }
}

const BOOLEAN = 16
const UUID = 2950
const JSONB = 3802
const INTEGERS = [20, 21, 23]
const TIMESTAMPS = [1114, 1184]
const TEXTS = [19, 25, 114, 1042, 1043]
const POSTGRES_EPOCH_MS = Date.UTC(2000, 0)

/** Maps each decoded row or error to the server's message, so that `encodeResult` can send the original bytes. */
const sources = new WeakMap<object, Buffer>()

function fromText(text: string, oid: number): unknown {
  // Many drivers do not declare the types of parameters (oid 0). Treat such a value as a number if it looks like one.
  if ((oid === 0 || INTEGERS.includes(oid)) && /^(0|-?[1-9]\d{0,14})$/.test(text)) return Number(text)
  if (oid === BOOLEAN) return /^[t1]/.test(text)
  return TIMESTAMPS.includes(oid) && /^\d/.test(text) ? new Date(text) : text
}

function fromBinary(bytes: Buffer, oid: number): unknown {
  const { length } = bytes
  if (INTEGERS.includes(oid) && length === 8) return fromText(String(bytes.readBigInt64BE()), oid)
  if (INTEGERS.includes(oid) && (length === 2 || length === 4)) return bytes.readIntBE(0, length)
  if (TIMESTAMPS.includes(oid) && length === 8)
    return new Date(Number(bytes.readBigInt64BE() / 1_000n) + POSTGRES_EPOCH_MS)
  if (oid === UUID) return bytes.toString('hex').replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  if (oid === BOOLEAN) return bytes[0] === 1
  if (oid === JSONB) return bytes.toString('utf8', 1)
  return TEXTS.includes(oid) ? bytes.toString() : `\\x${bytes.toString('hex')}`
}

export function decodeValues(
  values: readonly (Buffer | null)[],
  oids: readonly number[],
  formats: readonly number[],
): unknown[] {
  return values.map((bytes, at) => {
    if (bytes === null) return null
    const oid = oids[at] ?? 0
    return (formats[at] ?? formats[0]) ? fromBinary(bytes, oid) : fromText(bytes.toString(), oid)
  })
}

export function fieldsOf(description: Buffer): Field[] {
  const reader = new Reader(description)
  return reader.list(() => ({ name: reader.text(), oid: reader.take(18).readInt32BE(6) }))
}

export function resultOf(
  messages: readonly Buffer[],
  described: readonly Field[] = [],
  formats: readonly number[] = [],
): WireResult {
  const result: WireResult = { messages, rows: [], rowCount: null }
  let fields = described
  for (const bytes of messages) {
    const type = typeOf(bytes)
    const reader = new Reader(bytes)
    if (type === 'T') fields = fieldsOf(bytes)
    else if (type === 'D') {
      const oids = fields.map(({ oid }) => oid)
      const values = decodeValues(reader.list(reader.value), oids, formats)
      const row = Object.fromEntries(values.map((value, at) => [fields[at]?.name ?? at, value]))
      sources.set(row, bytes)
      result.rows.push(row)
    } else if (type === 'C') {
      const [command = '', ...rest] = reader.text().split(' ')
      result.command = command
      result.rowCount = /^\d/.test(rest.at(-1) ?? '') ? Number(rest.at(-1)) : null
    } else if (type === 'E') {
      const parts = bytes.toString('utf8', 5).split('\0')
      const [text, code = ''] = ['M', 'C'].map((key) => parts.find((part) => part[0] === key)?.slice(1))
      result.error = Object.assign(new Error(text), { code })
      sources.set(result.error, bytes)
    }
  }
  return result
}

/**
 * Returns the bytes to send to the client, with the result's current `error` and order of `rows`. If `status` is set,
 * it replaces the transaction status that the server has reported.
 */
export function encodeResult({ messages, rows, error }: WireResult, status: string | undefined): Buffer {
  let at = 0
  const out = messages.flatMap((bytes) => {
    const type = typeOf(bytes)
    if (type === 'Z' && status !== undefined) return message('Z', status)
    if (type === 'D') return sources.get(rows[at++] as object) as Buffer
    return type === 'E' ? [] : bytes
  })
  const end = typeOf(out.at(-1)) === 'Z' ? -1 : out.length
  if (error !== undefined) out.splice(end, 0, sources.get(error) ?? errorMessage(error, 'ERROR'))
  return Buffer.concat(out)
}
