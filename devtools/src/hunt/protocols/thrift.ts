/**
 * Reads Thrift's binary protocol, framed or buffered. Without the service's IDL, fields are named by their numeric ids.
 */
import type { Socket } from 'node:net'

export interface ThriftMessage {
  readonly name: string
  readonly bytes: Buffer
  readonly body: Readonly<Record<string, unknown>>
  /** 200 for a result, 400 for a declared exception, and 500 for any other exception. */
  readonly status: number
  readonly isOneWay: boolean
}

const VERSION = 0x80
const EXCEPTION = 3
const ONE_WAY = 4
const MAX_BYTES = 16_000_000
const INCOMPLETE = Symbol('incomplete')

export function isThrift(start: Buffer): boolean {
  return start[0] === VERSION || start[0] === 0
}

/** Reads the first message in `bytes`. Returns undefined if that message is not complete yet. */
export function readThrift(bytes: Buffer): ThriftMessage | undefined {
  let at = bytes[0] === VERSION ? 0 : 4
  const invalid = (what: string): Error => new Error(`not a message of Thrift's binary protocol: ${what}`)
  const take = (count: number): Buffer => {
    if (count < 0 || at + count > MAX_BYTES) throw invalid(`a field claims to have ${count} bytes`)
    if (at + count > bytes.length) throw INCOMPLETE
    at += count
    return bytes.subarray(at - count, at)
  }
  const byte = () => take(1).readUInt8()
  const int32 = () => take(4).readInt32BE()
  const items = (item: () => unknown): unknown[] => {
    const all: unknown[] = []
    for (let left = int32(); left > 0; left -= 1) all.push(item())
    return all
  }
  const struct = (): Record<string, unknown> => {
    const fields: Record<string, unknown> = {}
    for (let type = byte(); type !== 0; type = byte()) fields[take(2).readInt16BE()] = value(type)
    return fields
  }
  const list = (type = byte()): unknown[] => items(() => value(type))
  const readers: Readonly<Record<number, () => unknown>> = {
    2: () => byte() !== 0,
    3: byte,
    4: () => take(8).readDoubleBE(),
    6: () => take(2).readInt16BE(),
    8: int32,
    10: () => String(take(8).readBigInt64BE()),
    11: () => take(int32()).toString(),
    12: struct,
    13: (key = byte(), item = byte()) => items(() => [value(key), value(item)]),
    14: list,
    15: list,
    16: () => take(16).toString('hex'),
  }
  const value = (type: number): unknown => {
    const read = readers[type]
    if (read === undefined) throw invalid(`unknown type ${type}`)
    return read()
  }
  try {
    const [version, , , kind] = take(4)
    if (version !== VERSION) throw invalid('its version is missing')
    const [name, , body] = [String(value(11)), int32(), struct()]
    const status = kind === EXCEPTION ? 500 : Object.keys(body).some((id) => id !== '0') ? 400 : 200
    return { name, body, status, bytes: bytes.subarray(0, at), isOneWay: kind === ONE_WAY }
  } catch (error) {
    if (error === INCOMPLETE) return undefined
    throw error
  }
}

export async function* thriftMessages(socket: Socket): AsyncGenerator<ThriftMessage> {
  let held = Buffer.alloc(0)
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    held = Buffer.concat([held, chunk])
    for (let next = readThrift(held); next !== undefined; next = readThrift(held)) {
      held = held.subarray(next.bytes.length)
      yield next
    }
  }
}
