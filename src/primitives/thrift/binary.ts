/**
 * Thrift's binary protocol, for the types that holdfast.thrift uses.
 *
 * The input is untrusted. Every value consumes at least one byte and every length is checked, so time and
 * memory are linear in the frame size. Unknown fields are skipped, so that the IDL can gain new fields.
 * @see https://github.com/apache/thrift/blob/master/doc/specs/thrift-binary-protocol.md
 */
import { isUtf8 } from 'node:buffer'
import { HoldfastError } from '../../core/errors/errors.ts'

export interface Type<T> {
  readonly id: number
  read(reader: Reader): T
  write(value: T, out: Buffer[]): void
}

export type ThriftValueOf<T> = T extends Type<infer Value> ? Value : never

export const KIND = { call: 1, reply: 2, exception: 3 } as const

export interface Header {
  readonly name: string
  readonly kind: number
  readonly sequence: number
}

/** Returns the message as a frame, with its length in front. */
export function encodeThriftMessage<T>({ name, kind, sequence }: Header, type: Type<T>, value: T): Buffer {
  const out = [Buffer.from([0, 0, 0, 0, 0x80, 1, 0, kind])]
  string.write(name, out)
  i32.write(sequence, out)
  type.write(value, out)
  const frame = Buffer.concat(out)
  frame.writeInt32BE(frame.length - 4)
  return frame
}

interface ThriftMessage extends Header {
  /** Reads the rest of the frame. Call it once. @throws THRIFT_MALFORMED */
  body<T>(type: Type<T>): T
}

/** @throws THRIFT_MALFORMED */
export function decodeThriftMessage(frame: Buffer): ThriftMessage {
  const reader = new Reader(frame)
  const version = i32.read(reader)
  // Without a version, a message begins with the length of its name. On a buffered transport, that length is taken
  // for the length of a frame, which then has only the name.
  if (version >>> 8 === 0 || /^\w{4,255}$/.test(frame.toString('latin1', 0, 256)))
    throw malformedFrame("it lacks the protocol's version; set strict_write=True, which is the default")
  if (version >>> 16 !== 0x8001)
    throw malformedFrame(
      "it uses another protocol; use the binary protocol (TBinaryProtocolFactory, ThriftPy's default)",
    )
  return {
    kind: version & 0xff,
    name: string.read(reader),
    sequence: i32.read(reader),
    body(type) {
      const value = type.read(reader)
      if (reader.leftBytes > 0) throw malformedFrame('it has extra bytes at the end')
      return value
    },
  }
}

export function malformedFrame(reason: string): HoldfastError {
  return new HoldfastError('THRIFT_MALFORMED', { reason })
}

export const ID = {
  stop: 0,
  bool: 2,
  i32: 8,
  i64: 10,
  string: 11,
  struct: 12,
  map: 13,
  set: 14,
  list: 15,
} as const
/** The sizes of bool, i8, double, i16, i32, i64 and uuid, by type id. */
export const FIXED_BYTES: Readonly<Record<number, number>> = { 2: 1, 3: 1, 4: 8, 6: 2, 8: 4, 10: 8, 16: 16 }
export const DEPTH_MAX = 32

class Reader {
  readonly bytes: Buffer
  #offset = 0

  constructor(bytes: Buffer) {
    this.bytes = bytes
  }

  get leftBytes(): number {
    return this.bytes.length - this.#offset
  }

  /** Consumes `length` bytes and returns their offset. */
  take(length: number): number {
    if (length > this.leftBytes) throw malformedFrame('it ends too early')
    this.#offset += length
    return this.#offset - length
  }

  byte(): number {
    return this.bytes.readUInt8(this.take(1))
  }

  length(): number {
    const length = this.bytes.readUInt32BE(this.take(4))
    if (length > this.leftBytes) throw malformedFrame('a length field is larger than the rest of the frame')
    return length
  }

  skip(id: number, depth = 0): void {
    if (depth > DEPTH_MAX) throw malformedFrame('it is nested too deeply')
    const bytes = id === ID.string ? this.length() : FIXED_BYTES[id]
    if (bytes !== undefined) this.take(bytes)
    else if (id === ID.struct) {
      for (let field = this.byte(); field !== ID.stop; field = this.byte()) {
        this.take(2)
        this.skip(field, depth + 1)
      }
    } else if (id === ID.map || id === ID.set || id === ID.list) {
      const members = id === ID.map ? [this.byte(), this.byte()] : [this.byte()]
      for (let left = this.length(); left > 0; left--)
        for (const member of members) this.skip(member, depth + 1)
    } else throw malformedFrame('a value has an unknown type')
  }
}

export const bool: Type<boolean> = {
  id: ID.bool,
  read: (reader) => reader.byte() !== 0,
  write: (value, out) => appendBuffer(out, 1).writeUInt8(value ? 1 : 0),
}

export const i32: Type<number> = {
  id: ID.i32,
  read: (reader) => reader.bytes.readInt32BE(reader.take(4)),
  write: (value, out) => appendBuffer(out, 4).writeInt32BE(value),
}

export const i64: Type<bigint> = {
  id: ID.i64,
  read: (reader) => reader.bytes.readBigInt64BE(reader.take(8)),
  write: (value, out) => appendBuffer(out, 8).writeBigInt64BE(value),
}

export const string: Type<string> = {
  id: ID.string,
  read(reader) {
    const length = reader.length()
    const start = reader.take(length)
    const bytes = reader.bytes.subarray(start, start + length)
    // Decoding invalid bytes as replacement characters could make two different names equal.
    if (!isUtf8(bytes)) throw malformedFrame('a string is not UTF-8')
    return bytes.toString()
  },
  write(value, out) {
    const bytes = Buffer.from(value)
    i32.write(bytes.length, out)
    out.push(bytes)
  },
}

export function listType<T>(member: Type<T>): Type<T[]> {
  return {
    id: ID.list,
    read(reader) {
      if (reader.byte() !== member.id) throw malformedFrame('the elements of a list have the wrong type')
      return Array.from({ length: reader.length() }, () => member.read(reader))
    },
    write(values, out) {
      appendBuffer(out, 1).writeUInt8(member.id)
      i32.write(values.length, out)
      for (const value of values) member.write(value, out)
    },
  }
}

/** The number and the type of each field. */
type Fields<T> = { readonly [Name in keyof T]: readonly [number, Type<T[Name]>] }
type Optional<T> = { readonly [Name in keyof T]?: T[Name] | undefined }

export function struct<R, O = unknown>(required: Fields<R>, optional?: Fields<O>): Type<R & Optional<O>> {
  const all = Object.entries({ ...required, ...optional } as Fields<Record<string, unknown>>)
  const byNumber = new Map(all.map(([name, [number, type]]) => [number, { name, type }]))
  return {
    id: ID.struct,
    read(reader) {
      const value: Record<string, unknown> = {}
      for (let id = reader.byte(); id !== ID.stop; id = reader.byte()) {
        const field = byNumber.get(reader.bytes.readInt16BE(reader.take(2)))
        if (field === undefined) reader.skip(id)
        else if (field.type.id !== id) throw malformedFrame(`field ${field.name} has the wrong type`)
        else if (field.name in value) throw malformedFrame(`field ${field.name} occurs twice`)
        else value[field.name] = field.type.read(reader)
      }
      for (const name in required) if (!(name in value)) throw malformedFrame(`field ${name} is missing`)
      return value as R & Optional<O>
    },
    write(value, out) {
      for (const [name, [number, type]] of all) {
        const member = (value as Record<string, unknown>)[name]
        if (member === undefined) continue
        out.push(Buffer.from([type.id, number >> 8, number & 0xff]))
        type.write(member, out)
      }
      appendBuffer(out, 1).writeUInt8(ID.stop)
    },
  }
}

/** Appends an uninitialized buffer. The caller must overwrite all of its bytes. */
function appendBuffer(out: Buffer[], length: number): Buffer {
  const bytes = Buffer.allocUnsafe(length)
  out.push(bytes)
  return bytes
}
